"""Tests the MinIO Python SDK against two nodes."""

import io
import os
from urllib.parse import urlsplit

from minio import Minio
from minio.commonconfig import CopySource
from minio.deleteobjects import DeleteObject


def create_client(endpoint):
    url = urlsplit(endpoint)
    keys = (os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
    return Minio(url.netloc, *keys, secure=url.scheme == "https")


node_a = create_client(os.environ["ENDPOINT"])
node_b = create_client(os.environ["OTHER_ENDPOINT"])
bucket = "minio-py"
node_a.make_bucket(bucket)
body = os.urandom(12 * 1024 * 1024)
# A stream of unknown length always uses multipart upload.
node_a.put_object(bucket, "dir/large", io.BytesIO(body), -1, part_size=5 * 1024 * 1024)
assert node_b.get_object(bucket, "dir/large").read() == body
node_b.copy_object(bucket, "copy", CopySource(bucket, "dir/large"))
assert node_a.stat_object(bucket, "copy").size == len(body)
names = [item.object_name for item in node_b.list_objects(bucket, recursive=True)]
assert names == ["copy", "dir/large"]
assert list(node_a.remove_objects(bucket, map(DeleteObject, names))) == []
node_a.remove_bucket(bucket)
assert not node_b.bucket_exists(bucket)
