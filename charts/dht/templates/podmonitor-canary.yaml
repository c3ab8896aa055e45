{{- $monitor := .Values.metrics.podMonitor }}
{{- if and $monitor.enabled .Values.canary.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.canaryName" .) "labels" $monitor.labels "namespace" $monitor.namespace) | nindent 2 }}
spec:
  namespaceSelector:
    matchNames:
      - {{ .Release.Namespace }}
  selector:
    matchLabels:
      {{- include "dht.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: canary
  podMetricsEndpoints:
    - port: canary
      path: /metrics
      interval: {{ $monitor.interval }}
      scrapeTimeout: {{ $monitor.scrapeTimeout }}
      relabelings:
        # A separate job keeps the canary out of node counts. A fixed instance keeps series continuous across pods.
        - targetLabel: job
          replacement: {{ include "dht.canaryName" . }}
        - targetLabel: instance
          replacement: {{ include "dht.canaryName" . }}
{{- end }}
