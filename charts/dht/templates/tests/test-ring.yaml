{{- if include "dht.hasTestPods" . }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (printf "%s-test-ring" (include "dht.fullname" .)) "component" "test" "annotations" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) | nindent 2 }}
spec:
  {{- include "dht.testPod" (dict "root" . "script" "ring-test.mjs" "args" (list (trimSuffix "." (include "dht.peerDomain" .)) (toString .Values.admin.port) (toString (default 0 .Values.replicaCount)))) | nindent 2 }}
{{- end }}
