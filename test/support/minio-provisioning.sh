set -eux
policy='{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::files/*"]}]}'
echo "$policy" >read.json
mc alias set store "$URL" "$MINIO_ROOT_USER" "$MINIO_ROOT_PASSWORD"
mc ready store

# The calls of MinIO's chart
if mc stat store/files; then mc rm -r --force store/files; else mc mb store/files; fi
mc version enable store/files
mc anonymous set none store/files
mc admin policy info store read || mc admin policy create store read read.json
mc admin user info store app || printf 'app\nsecret-of-app\n' | mc admin user add store
mc admin policy attach store readwrite --user=app
mc admin user svcacct info store robot ||
  mc admin user svcacct add --access-key robot --secret-key secret-of-robot --policy read.json store app

# The calls of Bitnami's chart
mc admin config set store region name=us-east-1
mc admin service restart store --wait --json | grep '"dryRun":true'
mc admin user info store app | grep '^Policy.*: .*readwrite'
mc admin user enable store app
mc admin group add store staff app
mc admin policy attach store read --group=staff
mc admin group info store staff | grep '^Policy.*: read$'
mc admin group enable store staff
mc mb store/locked --ignore-existing --region=us-east-1 --with-lock
echo '{"Rules":[{"ID":"old","Status":"Enabled","Filter":{"Prefix":"a"},"Expiration":{"Days":7},
  "NoncurrentVersionExpiration":{"NoncurrentDays":3}}]}' | mc ilm import store/locked
mc quota set store/locked --size 10GiB
mc version suspend store/files
mc tag set store/locked 'owner=app&stage=test'

# Compose files, with the former names of commands
mc admin service restart store
mc admin policy add store read read.json
mc admin policy set store read user=app
mc admin policy entities store --user app --json | grep '"user":"app","policies":\["read"\],"memberOfMappings"'
mc admin policy entities store | grep staff
mc cp read.json store/files/
mc ls store/files | grep read.json
mc policy set download store/files
mc anonymous get store/files | grep download
mc event add store/locked arn:minio:sqs::HOOK:webhook --event put --ignore-existing
echo Provisioned
