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
  # Nodes label their pods for the disruption budgets, and delete a broken pod that a rolling update cannot reach.
  # The spare names leave room for `kubectl scale`.
  - apiGroups: [""]
    resources: ["pods"]
    resourceNames:
      {{- range until (int (max 16 (mul 2 (include "dht.replicas" .)))) }}
      - {{ include "dht.fullname" $ }}-{{ . }}
      {{- end }}
    verbs: ["patch", "delete"]
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    resourceNames: ["{{ include "dht.fullname" . }}-blocked"]
    verbs: ["get"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create"]
{{- end }}
