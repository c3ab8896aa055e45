{{- if and .Values.kubernetes.enabled .Values.rbac.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.fullname" .)) | nindent 2 }}
rules:
  # Nodes read the desired replica count with get. They never list or watch StatefulSets.
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    resourceNames: [{{ include "dht.fullname" . | quote }}]
    verbs: ["get"]
  # The cluster secret, root key and cluster ID, written by the nodes.
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames: [{{ include "dht.secretName" . | quote }}]
    verbs: ["get", "update"]
  # After a reinstall, a new cluster is bootstrapped only if no claim of the previous one remains.
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["list"]
{{- end }}
