{{- if .Values.kubernetes.enabled }}
# Rendered empty and filled by the first pod, so renders are reproducible and upgrades leave the data alone.
# Like the volumes, it outlives the release: encrypted objects and access keys cannot be read without it.
apiVersion: v1
kind: Secret
metadata:
  {{- $keep := include "dht.keepAnnotations" . | fromYaml }}
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.secretName" .) "annotations" $keep) | nindent 2 }}
type: Opaque
{{- end }}
