{{- range $port, $ingress := dict "http" .Values.gateway.ingress "console" .Values.console.ingress "website" (.Values.website).ingress }}
{{- if ($ingress).enabled }}
{{- $name := printf "%s-%s" (include "dht.fullname" $) $port | trimSuffix "-http" }}
{{- /* Websites take no uploads. */}}
{{- $defaults := ternary dict (include "dht.transferAnnotations" $ | fromYaml) (eq $port "website") }}
{{- $annotations := mergeOverwrite $defaults (default dict $.Values.commonAnnotations) (default dict $ingress.annotations) }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "dht.metadata" (dict "root" $ "name" $name "annotations" $annotations) | nindent 2 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with deepCopy (default (list) $ingress.tls) }}
  {{- range . }}{{ if .secretName }}{{ $_ := set . "secretName" (include "dht.resolveSecret" (list $ .secretName)) }}{{ end }}{{ end }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range default (list "") $ingress.hosts }}
    - http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $name }}
                port:
                  name: {{ $port }}
      {{- with . }}
      host: {{ tpl . $ | quote }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
