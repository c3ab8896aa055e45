"""Tests boto3 against two nodes, writing through one and reading through the other."""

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


def create_client(endpoint, **options):
    return boto3.client("s3", endpoint_url=endpoint, config=Config(**options))


def get_error_code(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


node_a = create_client(os.environ["ENDPOINT"])
node_b = create_client(os.environ["OTHER_ENDPOINT"])
bucket = "boto3"
node_a.create_bucket(Bucket=bucket)
assert bucket in [item["Name"] for item in node_b.list_buckets()["Buckets"]]

# Objects, metadata, ranges and conditional requests.
name = "a folder/ü+%2F &?.txt"
node_a.put_object(Bucket=bucket, Key=name, Body=b"hello", ContentType="text/plain", Metadata={"color": "blue"})
response = node_b.get_object(Bucket=bucket, Key=name)
assert response["Body"].read() == b"hello"
assert (response["ContentType"], response["Metadata"]) == ("text/plain", {"color": "blue"})
assert node_b.get_object(Bucket=bucket, Key=name, Range="bytes=1-2")["Body"].read() == b"el"
assert get_error_code(node_a.get_object, Bucket=bucket, Key="missing") == "NoSuchKey"
assert get_error_code(node_a.get_object, Bucket=bucket, Key=name, IfNoneMatch=response["ETag"]) == "304"
assert get_error_code(node_a.put_object, Bucket=bucket, Key=name, Body=b"", IfNoneMatch="*") == "PreconditionFailed"

# Paginated and delimited listings.
for i in range(25):
    node_a.put_object(Bucket=bucket, Key=f"many/{i:02}", Body=b"")
paginator = node_b.get_paginator("list_objects_v2")
pages = list(paginator.paginate(Bucket=bucket, Prefix="many/", PaginationConfig={"PageSize": 10}))
assert [item["Key"] for page in pages for item in page["Contents"]] == [f"many/{i:02}" for i in range(25)]
prefixes = node_b.list_objects_v2(Bucket=bucket, Delimiter="/")["CommonPrefixes"]
assert [item["Prefix"] for item in prefixes] == ["a folder/", "many/"]

# 100 MiB multipart upload, multipart copy, and concurrent ranged download.
body = os.urandom(MIB) * 100
transfer_config = TransferConfig(multipart_threshold=8 * MIB, multipart_chunksize=16 * MIB)
node_a.upload_fileobj(io.BytesIO(body), bucket, "large", Config=transfer_config)
node_b.copy({"Bucket": bucket, "Key": "large"}, bucket, "large copy", Config=transfer_config)
assert node_a.head_object(Bucket=bucket, Key="large copy")["ETag"].endswith('-7"')
downloaded = io.BytesIO()
node_a.download_fileobj(bucket, "large copy", downloaded, Config=transfer_config)
assert hashlib.sha256(downloaded.getbuffer()).digest() == hashlib.sha256(body).digest()

# Virtual-hosted-style addressing. DNS may not resolve *.localhost, so patch the resolver.
resolve = socket.getaddrinfo
socket.getaddrinfo = lambda host, *args, **kwargs: resolve(
    "localhost" if host.endswith(".localhost") else host, *args, **kwargs
)
if os.environ["ENDPOINT"].startswith("http:"):
    virtual = create_client(f"http://s3.localhost:{PORTS[0]}", s3={"addressing_style": "virtual"})
    assert virtual.get_object(Bucket=bucket, Key=name)["Body"].read() == b"hello"

# Versioning.
versions = "boto3-versions"
node_a.create_bucket(Bucket=versions)
node_a.put_bucket_versioning(Bucket=versions, VersioningConfiguration={"Status": "Enabled"})
first = node_a.put_object(Bucket=versions, Key="versioned", Body=b"1")["VersionId"]
node_b.put_object(Bucket=versions, Key="versioned", Body=b"2")
assert node_a.get_object(Bucket=versions, Key="versioned", VersionId=first)["Body"].read() == b"1"

assert node_b.get_bucket_versioning(Bucket=versions)["Status"] == "Enabled"

# Delete all objects and versions, then the buckets.
assert get_error_code(node_a.delete_bucket, Bucket=versions) == "BucketNotEmpty"
for page in node_a.get_paginator("list_object_versions").paginate(Bucket=versions):
    items = page.get("Versions", []) + page.get("DeleteMarkers", [])
    targets = [{"Key": item["Key"], "VersionId": item["VersionId"]} for item in items]
    assert "Errors" not in node_b.delete_objects(Bucket=versions, Delete={"Objects": targets})
node_a.delete_bucket(Bucket=versions)
assert get_error_code(node_b.head_bucket, Bucket=versions) == "404"
targets = [{"Key": item["Key"]} for item in node_a.list_objects(Bucket=bucket)["Contents"]]
node_a.delete_objects(Bucket=bucket, Delete={"Objects": targets})
node_b.delete_bucket(Bucket=bucket)
