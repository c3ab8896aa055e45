apiVersion: v2
name: minio
version: 1.0.0
description: A single-pod MinIO whose release owns its Secret, claim and Service, as in the common charts.
