{{/*
The takeover of a MinIO release. While minio.claim is set, a single pod mounts it at /data, and its own volume at
/data/.dht, where `dht server` writes its copy. The pods repeat the checks that protect data, because `lookup` finds
nothing without an API server; see src/platform/kubernetes/takeover-rules.ts.
*/}}

{{- define "dht.minioMount" -}}
{{- dict "name" "minio" "mountPath" "/data" "subPath" (default "" .Values.minio.subPath) | toJson -}}
{{- end -}}

{{/* The claim is writable, so that fsGroup makes its files readable and the runtime can create the mount point .dht. */}}
{{- define "dht.minioVolumes" -}}
- name: minio
  persistentVolumeClaim:
    claimName: {{ .Values.minio.claim | quote }}
- name: minio-root
  secret:
    secretName: {{ include "dht.resolveSecret" (list $ .Values.minio.secret) | quote }}
    items:
      - key: {{ default "rootUser" .Values.minio.userKey | quote }}
        path: user
      - key: {{ default "rootPassword" .Values.minio.passwordKey | quote }}
        path: password
{{- end -}}

{{/* An init container, because the pod's own volume hides the claim's .dht from the node. */}}
{{- define "dht.minioCheck" -}}
- name: check-minio-claim
  image: {{ include "dht.image" . }}
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  command:
    - sh
    - -c
    - |
      [ ! -e /data/.dht ] || [ -z "$(ls -A /data/.dht 2>&1)" ] && exit
      echo 'dht has already run on this claim, so the files of MinIO may be stale. Copy from that server with "dht import".'
      exit 1
  terminationMessagePolicy: FallbackToLogsOnError
  securityContext:
    {{- toYaml .Values.securityContext | nindent 4 }}
  resources:
    {{- toYaml .Values.resources | nindent 4 }}
  volumeMounts:
    - {{ include "dht.minioMount" . }}
{{- end -}}

{{/* The errors of the minio values, as a JSON array. */}}
{{- define "dht.minioErrors" -}}
{{- $errors := list -}}
{{- $minio := .Values.minio | default dict -}}
{{- if and $minio.enabled (or .Values.gateway.auth.anonymous (not .Values.kubernetes.enabled) (not .Values.persistence.enabled)) -}}
{{- $errors = append $errors "minio.enabled requires kubernetes.enabled, persistence.enabled and authentication" -}}
{{- end -}}
{{- if eq (default "" $minio.serviceName) (include "dht.fullname" .) -}}
{{- $errors = append $errors "minio.serviceName is the name of the chart's own Service: set gateway.service.port=9000 instead" -}}
{{- end -}}
{{- if $minio.claim -}}
{{- if not (and $minio.enabled $minio.secret) -}}
{{- $errors = append $errors "minio.claim requires minio.enabled and minio.secret" -}}
{{- end -}}
{{- if .Values.gateway.auth.rootKeySecret -}}
{{- $errors = append $errors "minio.secret supplies the root key: set gateway.auth.rootKeySecret only after unsetting minio.claim" -}}
{{- end -}}
{{- if or .Values.cluster.code (gt (int (include "dht.replicas" .)) 1) -}}
{{- $errors = append $errors "minio.claim requires a single pod: unset it once that is ready, and then scale up or set cluster.code" -}}
{{- end -}}
{{- end -}}
{{- if and (not $errors) (include "dht.isConnected" .) -}}
{{- $errors = include "dht.takeoverErrors" . | fromJsonArray -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{/* The errors of a takeover that has not served yet, from the live objects, as a JSON array. */}}
{{- define "dht.takeoverErrors" -}}
{{- $errors := list -}}
{{- $minio := .Values.minio | default dict -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "dht.fullname" .) | default dict -}}
{{- $isAttached := false -}}
{{- range dig "spec" "template" "spec" "volumes" list $live }}{{ if eq .name "minio-root" }}{{ $isAttached = true }}{{ end }}{{ end -}}
{{- if or $minio.claim $isAttached -}}
{{- $hasServed := lookup "v1" "Secret" .Release.Namespace (include "dht.secretName" .) | default dict | dig "data" "clusterId" "" -}}
{{- if and $minio.claim (not (and $isAttached $hasServed)) -}}
{{- $errors = include "dht.minioSourceErrors" . | fromJsonArray -}}
{{- else if not $hasServed -}}
{{- $errors = list "the conversion from MinIO has not finished: keep the minio values until the pod is ready" -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{/* The errors of MinIO's live Secret, pods and claim, as a JSON array. */}}
{{- define "dht.minioSourceErrors" -}}
{{- $errors := list -}}
{{- $minio := .Values.minio -}}
{{- $namespace := .Release.Namespace -}}
{{- $name := include "dht.resolveSecret" (list $ $minio.secret) -}}
{{- $entries := lookup "v1" "Secret" $namespace $name | default dict | dig "data" dict -}}
{{- if not (and (hasKey $entries (default "rootUser" $minio.userKey)) (hasKey $entries (default "rootPassword" $minio.passwordKey))) -}}
{{- $errors = append $errors (printf "minio.userKey and minio.passwordKey must be keys of the Secret %s, which has: %s" $name (keys $entries | sortAlpha | join ", " | default "none")) -}}
{{- end -}}
{{- range $pod := (lookup "v1" "Pod" $namespace "").items -}}
{{- if and (eq $pod.status.phase "Running") (ne $pod.metadata.name (printf "%s-0" (include "dht.fullname" $))) -}}
{{- range $pod.spec.volumes -}}
{{- if and (eq (dig "persistentVolumeClaim" "claimName" "" .) $minio.claim) (not .persistentVolumeClaim.readOnly) -}}
{{- $errors = append $errors (printf "the pod %s still uses the claim %s: scale MinIO to zero, and wait until it has exited" $pod.metadata.name $minio.claim) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $namespace $minio.claim | default dict -}}
{{- $volume := dig "spec" "volumeName" "" $claim -}}
{{- /* `helm uninstall` ignores a resource policy that kubectl has added. */ -}}
{{- $isKept := not (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $claim) -}}
{{- range dig "metadata" "managedFields" list $claim -}}
{{- if and (hasPrefix "helm" .manager) (contains "f:helm.sh/resource-policy" (toJson .fieldsV1)) }}{{ $isKept = true }}{{ end -}}
{{- end -}}
{{- if not $volume -}}
{{- $errors = append $errors (printf "minio.claim: the namespace %s has no bound claim %s" $namespace $minio.claim) -}}
{{- else if not $isKept -}}
{{- if ne (lookup "v1" "PersistentVolume" "" $volume | dig "spec" "persistentVolumeReclaimPolicy" "") "Retain" -}}
{{- $errors = append $errors (printf "removing MinIO's release would delete its volume before it is copied. Run: kubectl patch pv %s -p 'spec: {persistentVolumeReclaimPolicy: Retain}'" $volume) -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}
