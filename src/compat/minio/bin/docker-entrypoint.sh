#!/bin/sh
# Accepts the arguments of MinIO's server image ("server ...") and of its client image ("mb ..."), or a program name.
case "${1:-}" in
  minio | mc | dht | /usr/bin/minio | /usr/bin/mc) exec "$@" ;;
esac
# Flags and their values can precede the command.
for argument; do
  case "$argument" in
    server) break ;;
    admin | alias | anonymous | batch | cat | config | cors | cp | diff | du | encrypt | event | find | get | head | \
      idp | ilm | legalhold | ls | mb | mirror | mv | od | ping | pipe | policy | put | quota | rb | ready | \
      replicate | retention | rm | share | sql | stat | tag | tree | undo | version | watch) exec mc "$@" ;;
  esac
done
exec minio "$@"
