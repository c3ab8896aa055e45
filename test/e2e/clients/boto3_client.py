"""boto3 against two nodes: what one takes the other gives."""

import hashlib
import io
import os
import socket

import boto3
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import ClientError

MIB = 1024 * 1024
PORTS = [os.environ[name].rsplit(":", 1)[1] for name in ("ENDPOINT", "OTHER_ENDPOINT")]


def client(endpoint, **options):
    return boto3.client("s3", endpoint_url=endpoint, config=Config(**options))


def code_of(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


one = client(os.environ["ENDPOINT"])
other = client(os.environ["OTHER_ENDPOINT"])
bucket = "boto3"
one.create_bucket(Bucket=bucket)
assert bucket in [found["Name"] for found in other.list_buckets()["Buckets"]]

# Objects, with what clients say of them.
name = "a folder/ü+%2F &?.txt"
one.put_object(Bucket=bucket, Key=name, Body=b"hello", ContentType="text/plain", Metadata={"color": "blue"})
found = other.get_object(Bucket=bucket, Key=name)
assert found["Body"].read() == b"hello"
assert (found["ContentType"], found["Metadata"]) == ("text/plain", {"color": "blue"})
assert other.get_object(Bucket=bucket, Key=name, Range="bytes=1-2")["Body"].read() == b"el"
assert code_of(one.get_object, Bucket=bucket, Key="missing") == "NoSuchKey"
assert code_of(one.get_object, Bucket=bucket, Key=name, IfNoneMatch=found["ETag"]) == "304"
assert code_of(one.put_object, Bucket=bucket, Key=name, Body=b"", IfNoneMatch="*") == "PreconditionFailed"

# Listings in pages, with folders.
for i in range(25):
    one.put_object(Bucket=bucket, Key=f"many/{i:02}", Body=b"")
pages = list(other.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix="many/", PaginationConfig={"PageSize": 10}))
assert [item["Key"] for page in pages for item in page["Contents"]] == [f"many/{i:02}" for i in range(25)]
assert [item["Prefix"] for item in other.list_objects_v2(Bucket=bucket, Delimiter="/")["CommonPrefixes"]] == ["a folder/", "many/"]

# 100 MB in parts, copied in parts, and read back by ranges side by side.
body = os.urandom(MIB) * 100
parts = TransferConfig(multipart_threshold=8 * MIB, multipart_chunksize=16 * MIB)
one.upload_fileobj(io.BytesIO(body), bucket, "large", Config=parts)
other.copy({"Bucket": bucket, "Key": "large"}, bucket, "large copy", Config=parts)
assert one.head_object(Bucket=bucket, Key="large copy")["ETag"].endswith('-7"')
back = io.BytesIO()
one.download_fileobj(bucket, "large copy", back, Config=parts)
assert hashlib.sha256(back.getbuffer()).digest() == hashlib.sha256(body).digest()

# The bucket in the name of the host, which no name server here knows.
resolve = socket.getaddrinfo
socket.getaddrinfo = lambda host, *rest, **more: resolve("localhost" if host.endswith(".localhost") else host, *rest, **more)
if os.environ["ENDPOINT"].startswith("http:"):
    virtual = client(f"http://s3.localhost:{PORTS[0]}", s3={"addressing_style": "virtual"})
    assert virtual.get_object(Bucket=bucket, Key=name)["Body"].read() == b"hello"

# Versions.
versions = "boto3-versions"
one.create_bucket(Bucket=versions)
one.put_bucket_versioning(Bucket=versions, VersioningConfiguration={"Status": "Enabled"})
first = one.put_object(Bucket=versions, Key="versioned", Body=b"1")["VersionId"]
other.put_object(Bucket=versions, Key="versioned", Body=b"2")
assert one.get_object(Bucket=versions, Key="versioned", VersionId=first)["Body"].read() == b"1"

assert other.get_bucket_versioning(Bucket=versions)["Status"] == "Enabled"

# Everything goes, and then the buckets.
assert code_of(one.delete_bucket, Bucket=versions) == "BucketNotEmpty"
for page in one.get_paginator("list_object_versions").paginate(Bucket=versions):
    gone = [{"Key": item["Key"], "VersionId": item["VersionId"]} for item in page.get("Versions", []) + page.get("DeleteMarkers", [])]
    assert "Errors" not in other.delete_objects(Bucket=versions, Delete={"Objects": gone})
one.delete_bucket(Bucket=versions)
assert code_of(other.head_bucket, Bucket=versions) == "404"
one.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": item["Key"]} for item in one.list_objects(Bucket=bucket)["Contents"]]})
other.delete_bucket(Bucket=bucket)
