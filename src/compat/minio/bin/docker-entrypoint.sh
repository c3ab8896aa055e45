#!/bin/sh
# Accepts "server ..." and "minio server ...", as MinIO's image does, and also "dht ...".
case "${1:-}" in
  minio | dht) exec "$@" ;;
  *) exec minio "$@" ;;
esac
