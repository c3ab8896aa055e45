"""MinIO's own library for Python against two nodes."""

import io
import os
from urllib.parse import urlsplit

from minio import Minio
from minio.commonconfig import CopySource
from minio.deleteobjects import DeleteObject


def client(endpoint):
    url = urlsplit(endpoint)
    keys = (os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
    return Minio(url.netloc, *keys, secure=url.scheme == "https")


one = client(os.environ["ENDPOINT"])
other = client(os.environ["OTHER_ENDPOINT"])
bucket = "minio-py"
one.make_bucket(bucket)
body = os.urandom(12 * 1024 * 1024)
# Of unknown length: always in parts.
one.put_object(bucket, "dir/large", io.BytesIO(body), -1, part_size=5 * 1024 * 1024)
assert other.get_object(bucket, "dir/large").read() == body
other.copy_object(bucket, "copy", CopySource(bucket, "dir/large"))
assert one.stat_object(bucket, "copy").size == len(body)
names = [found.object_name for found in other.list_objects(bucket, recursive=True)]
assert names == ["copy", "dir/large"]
assert list(one.remove_objects(bucket, map(DeleteObject, names))) == []
one.remove_bucket(bucket)
assert not other.bucket_exists(bucket)
