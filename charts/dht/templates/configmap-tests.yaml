{{- if .Values.tests.enabled }}
# Scripts for `helm test`. Not a test hook, because Helm treats every test hook as a pod.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (printf "%s-test-scripts" (include "dht.fullname" .)) "component" "test") | nindent 2 }}
data:
  object-test.mjs: |
    {{- .Files.Get "files/object-test.mjs" | nindent 4 }}
  ring-test.mjs: |
    {{- .Files.Get "files/ring-test.mjs" | nindent 4 }}
{{- end }}
