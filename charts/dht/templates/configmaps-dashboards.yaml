{{- $dashboards := .Values.metrics.dashboards }}
{{- if $dashboards.enabled }}
{{- $annotations := deepCopy $dashboards.annotations }}
{{- with $dashboards.folder }}
{{- $_ := set $annotations "grafana_folder" . }}
{{- end }}
{{- range $file, $_ := .Files.Glob "files/dashboards/*.json" }}
---
# Discovered by label by the Grafana dashboard sidecar.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $name := printf "%s-dashboard-%s" (include "dht.fullname" $) (trimPrefix "dht-" (base $file | trimSuffix ".json")) }}
  {{- $labels := dict $dashboards.label $dashboards.labelValue }}
  {{- include "dht.metadata" (dict "root" $ "name" $name "component" "dashboard" "labels" $labels "annotations" $annotations "namespace" $dashboards.namespace) | nindent 2 }}
data:
  {{ base $file }}: |
    {{- $.Files.Get $file | nindent 4 }}
{{- end }}
{{- end }}
