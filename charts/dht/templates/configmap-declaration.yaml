{{- $declaration := include "dht.declaration" . }}
{{- if not (include "dht.hasOwnDeclarationFile" .) -}}
# The nodes reload this file. It is rendered even if empty, so that removing the last user takes effect.
apiVersion: v1
kind: ConfigMap
data:
  declaration.json: |
    {{- $declaration | nindent 4 }}
# After the data, because a tool that trims the document would otherwise change the file's checksum.
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.declarationName" .)) | nindent 2 }}
{{- end }}
