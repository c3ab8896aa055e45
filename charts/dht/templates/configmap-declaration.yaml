{{- if include "dht.isDeclared" . }}
{{- $declaration := deepCopy .Values.declaration }}
{{- $_ := set $declaration "revision" (int64 (default .Release.Revision $declaration.revision)) }}
{{- range $user := $declaration.users }}
{{- $keys := list }}
{{- range $user.keys }}
{{- $file := printf "/etc/dht/declared-secrets/%s/%s" .existingSecret (default "secretKey" .existingSecretKey) }}
{{- $keys = append $keys (dict "accessKey" .accessKey "secretKeyFile" $file) }}
{{- end }}
{{- $_ := set $user "keys" $keys }}
{{- end -}}
# The pods have no checksum of this file, because the nodes reload it. Secret keys appear only as paths.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.declarationName" .)) | nindent 2 }}
data:
  declaration.json: |
    {{- toPrettyJson $declaration | nindent 4 }}
{{- end }}
