{{- if include "dht.hasTestPods" . }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (printf "%s-test-object" (include "dht.fullname" .)) "component" "test" "annotations" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) | nindent 2 }}
spec:
  {{- include "dht.testPod" (dict "root" . "script" "object-test.mjs" "isClient" true "args" (list (printf "%s://%s:%v" (ternary "https" "http" (ne .Values.gateway.tls.existingSecret "")) (include "dht.fullname" .) .Values.gateway.service.port))) | nindent 2 }}
{{- end }}
