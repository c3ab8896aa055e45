{{/* The name of the Secret whose entry "token" lets a scrape see bucket names. Empty if there is none. */}}
{{- define "dht.metricsTokenSecret" -}}
{{- include "dht.resolveSecret" (list . .Values.metrics.tokenSecret) -}}
{{- end -}}
