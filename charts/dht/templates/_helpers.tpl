{{- define "dht.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* Truncated to 52 characters: the controller appends 11 for the pod revision label, which is limited to 63. */}}
{{- define "dht.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- $name := default (lower .Chart.Name) .Values.nameOverride -}}
{{- if contains $name .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "dht.chart" -}}
{{- printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* Selectors are immutable, so these labels must never change between versions. */}}
{{- define "dht.selectorLabels" -}}
app.kubernetes.io/name: {{ include "dht.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "dht.labels" -}}
helm.sh/chart: {{ include "dht.chart" . }}
{{ include "dht.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Resource metadata. Takes a dict with root and name, and optionally namespace, component, labels and annotations. */}}
{{- define "dht.metadata" -}}
name: {{ .name }}
namespace: {{ default .root.Release.Namespace .namespace }}
labels:
  {{- include "dht.labels" .root | nindent 2 }}
  {{- with .component }}
  app.kubernetes.io/component: {{ . }}
  {{- end }}
  {{- with .labels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- $annotations := merge (dict) (default (dict) .annotations) .root.Values.commonAnnotations }}
{{- with $annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Stops Helm, Argo CD and Flux from deleting a resource. */}}
{{- define "dht.keepAnnotations" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end -}}

{{- define "dht.headlessName" -}}
{{- printf "%s-headless" (include "dht.fullname" .) -}}
{{- end -}}

{{- define "dht.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "dht.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* The Secret that the nodes write. It is never cluster.existingSecret, even if that has the usual name. */}}
{{- define "dht.secretName" -}}
{{- $name := printf "%s-cluster" (include "dht.fullname" .) -}}
{{- $isTaken := eq $name (include "dht.resolveSecret" (list $ .Values.cluster.existingSecret)) -}}
{{- if eq $name (include "dht.resolveSecret" (list $ .Values.gateway.auth.rootKeySecret)) -}}
{{- $isTaken = true -}}
{{- if not .Values.cluster.existingSecret -}}
{{- fail (printf "gateway.auth.rootKeySecret must not be %s, which the nodes write: name a Secret of your own, or unset it" $name) -}}
{{- end -}}
{{- end -}}
{{- ternary (printf "%s-state" (include "dht.fullname" .)) $name $isTaken -}}
{{- end -}}

{{/* Non-empty if Helm is connected to a cluster, where even an empty list is an object. Empty under `helm template`. */}}
{{- define "dht.isConnected" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end -}}
{{- end -}}

{{/*
Non-empty if the test pods are rendered. kubectl would start them at once and fail to update them later, so
`helm template` includes them only with --api-versions helm.sh/test.
*/}}
{{- define "dht.hasTestPods" -}}
{{- if and .Values.tests.enabled (or (.Capabilities.APIVersions.Has "helm.sh/test") (include "dht.isConnected" .)) }}true{{ end -}}
{{- end -}}

{{/* Name of the Secret that holds `rootKey`. Empty if authentication is disabled. */}}
{{- define "dht.rootKeySecretName" -}}
{{- if not .Values.gateway.auth.anonymous -}}
{{- default (include "dht.secretName" .) (include "dht.resolveSecret" (list $ .Values.gateway.auth.rootKeySecret)) -}}
{{- end -}}
{{- end -}}

{{/* http or https, for the gateway, the console and websites. */}}
{{- define "dht.scheme" -}}
{{- $override := get (include "dht.overrides" . | fromJson) "DHT_TLS_CERT_FILE" -}}
{{- $hasTls := ternary .Values.gateway.tls.existingSecret (include "dht.hasOverride" (list . "DHT_TLS_CERT_FILE")) (empty $override) -}}
{{- if $hasTls }}https{{ else }}http{{ end -}}
{{- end -}}

{{- define "dht.image" -}}
{{- $registry := default .Values.image.registry .Values.global.imageRegistry -}}
{{- $name := ternary (printf "%s/%s" $registry .Values.image.repository) .Values.image.repository (ne $registry "") -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" $name .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" $name (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{- define "dht.imagePullSecrets" -}}
{{- with concat (default (list) .Values.global.imagePullSecrets) (default (list) .Values.imagePullSecrets) }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ include "dht.resolveSecret" (list $ .name) }}{{ else }}{{ include "dht.resolveSecret" (list $ .) }}{{ end }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* DNS domain of the pods. The trailing dot skips the resolver's search list. */}}
{{- define "dht.peerDomain" -}}
{{- printf "%s.%s.svc.%s." (include "dht.headlessName" .) .Release.Namespace (trimSuffix "." .Values.cluster.domain) -}}
{{- end -}}

{{/* Hostnames accepted for unauthenticated requests: Services, pods, Ingress and HTTPRoute hosts, and gateway.allowedHosts. */}}
{{- define "dht.allowedHosts" -}}
{{- $names := list -}}
{{- $svc := printf "%s.svc" .Release.Namespace -}}
{{- range $domain := list "" (printf ".%s" .Release.Namespace) (printf ".%s" $svc) (printf ".%s.%s" $svc (trimSuffix "." .Values.cluster.domain)) -}}
{{- range $host := list (include "dht.fullname" $) (printf "%s-console" (include "dht.fullname" $)) (include "dht.headlessName" $) (printf "*.%s" (include "dht.headlessName" $)) ($.Values.minio).serviceName | compact -}}
{{- $names = append $names (printf "%s%s" $host $domain) -}}
{{- end -}}
{{- end -}}
{{- if .Values.gateway.ingress.enabled -}}
{{- $names = concat $names .Values.gateway.ingress.hosts -}}
{{- end -}}
{{- /* No website is served under an allowed host. */ -}}
{{- if and (.Values.website).enabled .Values.console.ingress.enabled -}}
{{- $names = concat $names .Values.console.ingress.hosts -}}
{{- end -}}
{{- if .Values.gateway.httpRoute.enabled -}}
{{- $names = concat $names .Values.gateway.httpRoute.hostnames -}}
{{- end -}}
{{- tpl (join "," (concat $names (default list .Values.gateway.allowedHosts) | compact)) . -}}
{{- end -}}

{{/* The code's width (K + M), its M, and how many nodes may be down, as a JSON object. All are 0 without a code. */}}
{{- define "dht.code" -}}
{{- $parts := splitList "+" (default "0+0" .Values.cluster.code) -}}
{{- $parity := int (last $parts) -}}
{{- $width := add (int (first $parts)) $parity -}}
{{- dict "width" $width "parity" $parity "tolerance" (min $parity (div (sub $width 1) 2)) | toJson -}}
{{- end -}}

{{/* Converts a disruption budget's number or percentage to pods. Takes a dict with value and total. */}}
{{- define "dht.countPods" -}}
{{- $text := toString .value -}}
{{- ternary (div (add (mul (int (trimSuffix "%" $text)) .total) 99) 100) (int $text) (hasSuffix "%" $text) -}}
{{- end -}}

{{/* The evictions that podDisruptionBudget permits at a time. Takes a dict with budget and total. */}}
{{- define "dht.countEvictions" -}}
{{- if kindIs "invalid" .budget.minAvailable -}}
{{- include "dht.countPods" (dict "value" (dig "maxUnavailable" 1 .budget) "total" .total) -}}
{{- else -}}
{{- sub .total (int (include "dht.countPods" (dict "value" .budget.minAvailable "total" .total))) -}}
{{- end -}}
{{- end -}}

{{/* The errors of cluster.code, alone and in combination with other values, as a JSON array. */}}
{{- define "dht.codeErrors" -}}
{{- $errors := list -}}
{{- $text := default "" .Values.cluster.code -}}
{{- if not (regexMatch "^$|^(([2-9]|1[0-5])[+]1|([2-9]|1[0-4])[+]2|([3-9]|1[0-3])[+]3|([4-9]|1[0-2])[+]4|([5-9]|1[01])[+]5|([6-9]|10)[+]6|[7-9][+]7|8[+]8)$" $text) -}}
{{- $syntax := "K+M, with K at least 2, M from 1 to K, and K + M at most 16" -}}
{{- $errors = list (printf "cluster.code is %q, but must be %s, such as 4+2, or empty for copies" $text $syntax) -}}
{{- $text = "" -}}
{{- end -}}
{{- if and (not .Values.cluster.code) (gt (int .Values.cluster.replicationFactor) 9) -}}
{{- $errors = list "cluster.replicationFactor must be at most 9 without cluster.code" -}}
{{- end -}}
{{- with $text -}}
{{- $code := include "dht.code" $ | fromJson -}}
{{- $nodes := int (include "dht.replicas" $) -}}
{{- if and (gt $nodes 0) (lt $nodes (int $code.width)) -}}
{{- $errors = append $errors (printf "cluster.code %s needs at least %d nodes, but replicaCount is %d" . (int $code.width) $nodes) -}}
{{- end -}}
{{- if not (has (int $.Values.cluster.replicationFactor) (list 3 (int $code.width))) -}}
{{- $errors = append $errors (printf "cluster.code %s sets the replication factor to %d: remove cluster.replicationFactor" . (int $code.width)) -}}
{{- end -}}
{{- $budget := $.Values.podDisruptionBudget -}}
{{- $total := max $nodes (int $code.width) -}}
{{- $evicted := int (include "dht.countEvictions" (dict "budget" $budget "total" $total)) -}}
{{- if and $budget.enabled (gt (int $evicted) (int $code.tolerance)) -}}
{{- $errors = append $errors (printf "podDisruptionBudget allows %d evictions at a time, but with cluster.code %s only %d may be down" $evicted . (int $code.tolerance)) -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{- define "dht.seeds" -}}
{{- $seeds := list -}}
{{- range $i := until (int (max .Values.cluster.seedCount (include "dht.code" . | fromJson).width)) -}}
{{- $seeds = append $seeds (printf "%s-%d.%s:%d" (include "dht.fullname" $) $i (include "dht.peerDomain" $) (int $.Values.peer.port)) -}}
{{- end -}}
{{- join "," $seeds -}}
{{- end -}}

{{- define "dht.isOpenshift" -}}
{{- if or (eq .Values.openshift.adaptSecurityContext "force") (and (eq .Values.openshift.adaptSecurityContext "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) -}}
true
{{- end -}}
{{- end -}}

{{- define "dht.podSecurityContext" -}}
{{- $context := deepCopy .Values.podSecurityContext -}}
{{- range $key := list "runAsUser" "runAsGroup" "fsGroup" -}}
{{- if or (include "dht.isOpenshift" $) (kindIs "invalid" (index $context $key)) -}}
{{- $context = omit $context $key -}}
{{- end -}}
{{- end -}}
{{- toYaml $context -}}
{{- end -}}

{{/* Non-empty unless a mode of topologySpread is off, which YAML reads as false if it is not quoted. */}}
{{- define "dht.isSpread" -}}
{{- if has . (list "soft" "hard") }}true{{ end -}}
{{- end -}}

{{- define "dht.spread" -}}
{{- if include "dht.isSpread" .mode }}
- maxSkew: 1
  topologyKey: {{ .key }}
  whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .mode "hard") }}
  labelSelector:
    matchLabels:
      {{- include "dht.selectorLabels" .root | nindent 6 }}
      app.kubernetes.io/component: node
{{- end }}
{{- end -}}

{{- define "dht.declarationName" -}}
{{- printf "%s-declaration" (include "dht.fullname" .) -}}
{{- end -}}

{{/* Non-empty if the values declare anything. */}}
{{- define "dht.isDeclared" -}}
{{- with .Values.declaration }}{{ if or .buckets .users .groups .policies }}true{{ end }}{{ end -}}
{{- end -}}

{{/* The names of the Secrets that declared keys refer to, as a JSON array. Sorted, to keep the pod template stable. */}}
{{- define "dht.declaredSecrets" -}}
{{- $names := list -}}
{{- range (.Values.declaration).users }}{{ range .keys }}{{ $names = append $names (include "dht.resolveSecret" (list $ .existingSecret)) }}{{ end }}{{ end -}}
{{- $names | compact | uniq | sortAlpha | toJson -}}
{{- end -}}

{{/*
Non-empty if a pod of a chart before 0.7.0 exists, or is about to be created. Takes a dict with root, statefulSet and
pods. Pods have no version label, and the StatefulSet's label changes before they do, but they lack HELM_RELEASE.
*/}}
{{- define "dht.hasOldPods" -}}
{{- $chart := dig "metadata" "labels" "helm.sh/chart" "" .statefulSet -}}
{{- if and (regexMatch `-0\.[0-6]\.[0-9]+(_.*)?$` $chart) (dig "spec" "replicas" 0 .statefulSet) }}true{{ end -}}
{{- $selector := set (include "dht.selectorLabels" .root | fromYaml) "app.kubernetes.io/component" "node" -}}
{{- range .pods -}}
{{- $labels := pick (default dict .metadata.labels) "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" -}}
{{- $names := list -}}
{{- range .spec.containers }}{{ range .env }}{{ $names = append $names .name }}{{ end }}{{ end -}}
{{- if and (eq (toJson $labels) (toJson $selector)) (not (has "HELM_RELEASE" $names)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Only the previous release is a peer in a rolling update. Without an API server, `lookup` finds nothing. */}}
{{- define "dht.rejectOldPods" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "dht.fullname" .) | default dict -}}
{{- $pods := (lookup "v1" "Pod" .Release.Namespace "").items -}}
{{- if include "dht.hasOldPods" (dict "root" . "statefulSet" $live "pods" $pods) -}}
{{- fail "\n\nPods of a release before 0.7.0 are running, and cannot be upgraded one at a time. Nothing has been changed. Stop all pods, and then repeat the upgrade. To do that without losing data, follow docs/operations/kubernetes-maintenance.md#upgrade-an-older-release\n" -}}
{{- end -}}
{{- end -}}

{{/* Validates combinations of values and reports all errors together. */}}
{{- define "dht.validate" -}}
{{- include "dht.rejectOldPods" . -}}
{{- $errors := include "dht.codeErrors" . | fromJsonArray -}}
{{- $errors = concat $errors (include "dht.scalingErrors" . | fromJsonArray) (include "dht.sourceRangeErrors" . | fromJsonArray) -}}
{{- $errors = concat $errors (include "dht.overrideErrors" . | fromJsonArray) -}}
{{- $errors = concat $errors (include "dht.declarationErrors" . | fromJsonArray) (include "dht.minioErrors" . | fromJsonArray) -}}
{{- if and (kindIs "string" .Values.replicaCount) .Values.replicaCount -}}
{{- $errors = append $errors "replicaCount must be a number without quotes, or empty to keep the live count" -}}
{{- end -}}
{{- if regexMatch "[:@][^/]*$" .Values.image.repository -}}
{{- $errors = append $errors "image.repository must not have a tag or digest: set image.tag or image.digest" -}}
{{- end -}}
{{- range list "nodePort" "externalTrafficPolicy" "loadBalancerClass" -}}
{{- if and (get $.Values.gateway.service .) (eq $.Values.gateway.service.type "ClusterIP") -}}
{{- $errors = append $errors (printf "gateway.service.%s requires another type than ClusterIP" .) -}}
{{- end -}}
{{- end -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "dht.fullname" .) | default dict -}}
{{- range dig "spec" "volumeClaimTemplates" list $live -}}
{{- $sizes := list .spec.resources.requests.storage $.Values.persistence.size | toStrings -}}
{{- /* Sizes in different units can be equal. */ -}}
{{- if and (ne (first $sizes) (last $sizes)) (eq (trimAll "0123456789" (first $sizes)) (trimAll "0123456789" (last $sizes))) -}}
{{- $errors = append $errors (printf "persistence.size must stay %s; see docs/operations/kubernetes-maintenance.md#expand-volumes" (first $sizes)) -}}
{{- end -}}
{{- end -}}
{{- $ports := list .Values.gateway.port .Values.console.port .Values.peer.port .Values.admin.port (default 9465 .Values.probes.port) | toStrings -}}
{{- if ne (len $ports) (len (uniq $ports)) -}}
{{- $errors = append $errors "gateway.port, console.port, peer.port, admin.port and probes.port must all differ" -}}
{{- end -}}
{{- if ne .Values.podManagementPolicy "Parallel" -}}
{{- $errors = append $errors "podManagementPolicy must be Parallel: OrderedReady deadlocks because the first pod is not ready until its peers start" -}}
{{- end -}}
{{- if and .Values.restore.without (not .Values.restore.id) -}}
{{- $errors = append $errors "restore.without requires restore.id" -}}
{{- end -}}
{{- $minGraceSeconds := add .Values.shutdown.drainDelaySeconds .Values.shutdown.httpDrainSeconds .Values.shutdown.flushSeconds 15 -}}
{{- if lt (int .Values.terminationGracePeriodSeconds) (int $minGraceSeconds) -}}
{{- $errors = append $errors (printf "terminationGracePeriodSeconds is %d but must be at least %d (drain delay + HTTP drain + flush + 15 s)" (int .Values.terminationGracePeriodSeconds) (int $minGraceSeconds)) -}}
{{- end -}}
{{- if and (not .Values.kubernetes.enabled) (not .Values.cluster.existingSecret) -}}
{{- $errors = append $errors "kubernetes.enabled=false requires cluster.existingSecret: nodes cannot generate a shared secret without the Kubernetes API" -}}
{{- end -}}
{{- if and (not .Values.kubernetes.enabled) (eq .Values.shutdown.leavePolicy "auto") (eq .Values.persistence.retentionPolicy.whenScaled "Delete") -}}
{{- $errors = append $errors "persistence.retentionPolicy.whenScaled=Delete is unsafe with kubernetes.enabled=false: a scale-down would delete volumes without a handoff" -}}
{{- end -}}
{{- if and (eq .Values.shutdown.leavePolicy "never") (eq .Values.persistence.retentionPolicy.whenScaled "Delete") -}}
{{- $errors = append $errors "persistence.retentionPolicy.whenScaled=Delete is unsafe with shutdown.leavePolicy=never: a scale-down would delete volumes without a handoff" -}}
{{- end -}}
{{- if and ((.Values.website).ingress).enabled (not (and .Values.website.enabled .Values.website.ingress.hosts)) -}}
{{- $errors = append $errors "website.ingress requires website.enabled and website.ingress.hosts" -}}
{{- end -}}
{{- if and .Values.metrics.podMonitor.enabled .Values.metrics.serviceMonitor.enabled -}}
{{- $errors = append $errors "metrics.podMonitor and metrics.serviceMonitor are both enabled: every series would be scraped twice" -}}
{{- end -}}
{{- if and .Values.podDisruptionBudget.minAvailable .Values.podDisruptionBudget.maxUnavailable -}}
{{- $errors = append $errors "podDisruptionBudget has both minAvailable and maxUnavailable: set one of them to null" -}}
{{- end -}}
{{- if gt (int .Values.cluster.bootstrapExpect) (int .Values.cluster.seedCount) -}}
{{- $errors = append $errors (printf "cluster.bootstrapExpect (%d) must not exceed cluster.seedCount (%d)" (int .Values.cluster.bootstrapExpect) (int .Values.cluster.seedCount)) -}}
{{- end -}}
{{- if and .Values.gateway.auth.anonymous .Values.gateway.auth.rootKeySecret -}}
{{- $errors = append $errors "gateway.auth has both anonymous and rootKeySecret: set only one of them" -}}
{{- end -}}
{{- if and .Values.gateway.auth.anonymous (include "dht.hasOwnRootKey" .) -}}
{{- $errors = append $errors "gateway.auth.anonymous cannot be combined with DHT_ROOT_ACCESS_KEY or DHT_ROOT_KEY_FILE: to keep requiring credentials, unset gateway.auth.anonymous" -}}
{{- end -}}
{{- if not (or .Values.kubernetes.enabled .Values.gateway.auth.anonymous .Values.gateway.auth.rootKeySecret) -}}
{{- $errors = append $errors "kubernetes.enabled=false requires gateway.auth.rootKeySecret or gateway.auth.anonymous=true: nodes cannot generate a root key without the Kubernetes API" -}}
{{- end -}}
{{- if $errors -}}
{{- fail (printf "\n\nInvalid dht values:\n- %s\n%s" (join "\n- " $errors) (include "dht.describeOverrides" .)) -}}
{{- end -}}
{{- end -}}

{{/* The fields of a pod spec that the nodes and the test pods share. */}}
{{- define "dht.scheduling" -}}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .Values.schedulerName }}
schedulerName: {{ . }}
{{- end }}
{{- with .Values.runtimeClassName }}
runtimeClassName: {{ . }}
{{- end }}
{{- with .Values.dnsConfig }}
dnsConfig:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.hostAliases }}
hostAliases:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/*
Metadata of a test pod. Takes a dict with root and name. A required anti-affinity also repels the pods that it selects,
so the labels by which that of the nodes could select this pod are omitted.
*/}}
{{- define "dht.testPodMetadata" -}}
{{- $root := .root -}}
{{- $component := "app.kubernetes.io/component" -}}
{{- $labels := merge (include "dht.labels" $root | fromYaml) (default dict $root.Values.podLabels) -}}
{{- range (($root.Values.affinity).podAntiAffinity).requiredDuringSchedulingIgnoredDuringExecution -}}
{{- $selected := default dict (.labelSelector).matchLabels -}}
{{- if not (hasKey $selected $component) -}}
{{- range keys $selected }}{{ $labels = omit $labels . }}{{ end -}}
{{- range (.labelSelector).matchExpressions -}}
{{- if has .operator (list "In" "Exists") }}{{ $labels = omit $labels .key }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $_ := set $labels $component "test" -}}
{{- $_ := set $labels "dht/test-of" (include "dht.fullname" $root) -}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{- $annotations := tpl (toYaml (default dict $root.Values.podAnnotations)) $root | fromYaml -}}
name: {{ include "dht.fullname" $root }}-test-{{ .name }}
namespace: {{ $root.Release.Namespace }}
labels:
  {{- toYaml $labels | nindent 2 }}
annotations:
  {{- merge $hook $annotations (default dict $root.Values.commonAnnotations) | toYaml | nindent 2 }}
{{- end -}}

{{/*
Pod spec for `helm test`, with the node's image and security context. Takes a dict with root, script and args.
Set isClient to mount the root key and certificate.
*/}}
{{- define "dht.testPod" -}}
{{- $rootKey := ternary (include "dht.rootKeySecretName" .root) "" (default false .isClient) -}}
{{- $certificate := ternary (include "dht.resolveSecret" (list .root .root.Values.gateway.tls.existingSecret)) "" (default false .isClient) -}}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
{{- include "dht.imagePullSecrets" .root }}
{{- include "dht.scheduling" .root }}
{{- with (.root.Values.affinity).nodeAffinity }}
affinity:
  nodeAffinity:
    {{- toYaml . | nindent 4 }}
{{- end }}
securityContext:
  {{- include "dht.podSecurityContext" .root | nindent 2 }}
containers:
  - name: test
    image: {{ include "dht.image" .root }}
    imagePullPolicy: {{ .root.Values.image.pullPolicy }}
    command:
      - node
      - /etc/dht-test/{{ .script }}
      {{- range .args }}
      - {{ . | quote }}
      {{- end }}
    {{- if or $rootKey $certificate }}
    env:
      {{- if $rootKey }}
      - name: ROOT_KEY_FILE
        value: /etc/dht-root-key/rootKey
      {{- end }}
      {{- if $certificate }}
      - name: CERTIFICATE_FILE
        value: /etc/dht-certificate/tls.crt
      {{- end }}
    {{- end }}
    securityContext:
      {{- toYaml .root.Values.securityContext | nindent 6 }}
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 256Mi
    volumeMounts:
      - name: scripts
        mountPath: /etc/dht-test
        readOnly: true
      {{- if $rootKey }}
      - name: root-key
        mountPath: /etc/dht-root-key
        readOnly: true
      {{- end }}
      {{- if $certificate }}
      - name: certificate
        mountPath: /etc/dht-certificate
        readOnly: true
      {{- end }}
volumes:
  - name: scripts
    configMap:
      name: {{ include "dht.fullname" .root }}-test-scripts
  {{- with $rootKey }}
  - name: root-key
    secret:
      secretName: {{ . }}
      items:
        - key: rootKey
          path: rootKey
  {{- end }}
  {{- with $certificate }}
  - name: certificate
    secret:
      secretName: {{ . }}
      items:
        - key: tls.crt
          path: tls.crt
  {{- end }}
{{- end -}}
