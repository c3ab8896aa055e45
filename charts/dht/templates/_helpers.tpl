{{- define "dht.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* Cut at 52: the controller adds 11 characters to the pods' revision label, which ends at 63. */}}
{{- define "dht.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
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

{{/* Only these select: they never change, so an upgrade never meets an immutable field. */}}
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

{{/* metadata of an object: call with a dict of root, name, and optionally component, labels, annotations. */}}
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

{{- define "dht.canaryName" -}}
{{- printf "%s-canary" (include "dht.fullname" .) -}}
{{- end -}}

{{- define "dht.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "dht.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "dht.secretName" -}}
{{- default (printf "%s-cluster" (include "dht.fullname" .)) .Values.cluster.existingSecret -}}
{{- end -}}

{{/* Secret whose entry `tokens` says who may use the gateway; empty: everybody may. */}}
{{- define "dht.tokensSecretName" -}}
{{- if not .Values.gateway.auth.anonymous -}}
{{- default (include "dht.secretName" .) .Values.gateway.auth.existingSecret -}}
{{- end -}}
{{- end -}}

{{/*
Non-empty if an upgrade or reinstall finds the Secret of a cluster that predates tokens and so stays unauthenticated.
Used only by the notes; the nodes detect this themselves. Empty if there is no API server to query.
*/}}
{{- define "dht.isOpenAsBefore" -}}
{{- if and (not .Values.cluster.existingSecret) (eq (include "dht.tokensSecretName" .) (include "dht.secretName" .)) -}}
{{- $data := get (lookup "v1" "Secret" .Release.Namespace (include "dht.secretName" .)) "data" | default dict -}}
{{- if and (get $data "clusterId") (has (get $data "tokens" | b64dec) (list "" "anonymous")) -}}
true
{{- end -}}
{{- end -}}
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
  - name: {{ if kindIs "map" . }}{{ .name }}{{ else }}{{ . }}{{ end }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* Domain of the pods' names, with a final dot: without it each look-up is tried with every search domain first. */}}
{{- define "dht.peerDomain" -}}
{{- printf "%s.%s.svc.%s." (include "dht.headlessName" .) .Release.Namespace (trimSuffix "." .Values.cluster.domain) -}}
{{- end -}}

{{/* Names by which clients may call a node without a token: those of the Services and the pods, and what leads here from outside. */}}
{{- define "dht.allowedHosts" -}}
{{- $names := list -}}
{{- $svc := printf "%s.svc" .Release.Namespace -}}
{{- range $domain := list "" (printf ".%s" .Release.Namespace) (printf ".%s" $svc) (printf ".%s.%s" $svc (trimSuffix "." .Values.cluster.domain)) -}}
{{- range $host := list (include "dht.fullname" $) (include "dht.headlessName" $) (printf "*.%s" (include "dht.headlessName" $)) -}}
{{- $names = append $names (printf "%s%s" $host $domain) -}}
{{- end -}}
{{- end -}}
{{- if .Values.gateway.ingress.enabled -}}
{{- $names = concat $names .Values.gateway.ingress.hosts -}}
{{- end -}}
{{- if .Values.gateway.httpRoute.enabled -}}
{{- $names = concat $names .Values.gateway.httpRoute.hostnames -}}
{{- end -}}
{{- tpl (join "," (concat $names (default list .Values.gateway.allowedHosts) | compact)) . -}}
{{- end -}}

{{- define "dht.seeds" -}}
{{- $seeds := list -}}
{{- range $i := until (int .Values.cluster.seedCount) -}}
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

{{- define "dht.spread" -}}
{{- if ne .mode "off" }}
- maxSkew: 1
  topologyKey: {{ .key }}
  whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .mode "hard") }}
  labelSelector:
    matchLabels:
      {{- include "dht.selectorLabels" .root | nindent 6 }}
      app.kubernetes.io/component: node
{{- end }}
{{- end -}}

{{/* Every mistake in the values at once, as a list that people can read. */}}
{{- define "dht.validate" -}}
{{- $mistakes := list -}}
{{- if ne .Values.podManagementPolicy "Parallel" -}}
{{- $mistakes = append $mistakes "podManagementPolicy must be Parallel: with OrderedReady the second pod waits for the first to be ready, and the first for the second" -}}
{{- end -}}
{{- $needed := add .Values.shutdown.drainDelaySeconds .Values.shutdown.httpDrainSeconds .Values.shutdown.flushSeconds 15 -}}
{{- if lt (int .Values.terminationGracePeriodSeconds) (int $needed) -}}
{{- $mistakes = append $mistakes (printf "terminationGracePeriodSeconds is %d: drain delay, HTTP drain, flush and 15 s of margin need %d" (int .Values.terminationGracePeriodSeconds) (int $needed)) -}}
{{- end -}}
{{- if and (not .Values.kubernetes.enabled) (not .Values.cluster.existingSecret) -}}
{{- $mistakes = append $mistakes "kubernetes.enabled=false needs cluster.existingSecret: without the API the nodes can't agree on a secret by themselves" -}}
{{- end -}}
{{- if and (not .Values.kubernetes.enabled) (eq .Values.shutdown.leavePolicy "auto") (eq .Values.persistence.retentionPolicy.whenScaled "Delete") -}}
{{- $mistakes = append $mistakes "persistence.retentionPolicy.whenScaled=Delete with kubernetes.enabled=false: nodes that are scaled away don't hand over their data before their volume is deleted" -}}
{{- end -}}
{{- if and (eq .Values.shutdown.leavePolicy "never") (eq .Values.persistence.retentionPolicy.whenScaled "Delete") -}}
{{- $mistakes = append $mistakes "persistence.retentionPolicy.whenScaled=Delete with shutdown.leavePolicy=never: nodes that are scaled away don't hand over their data before their volume is deleted" -}}
{{- end -}}
{{- if and .Values.metrics.podMonitor.enabled .Values.metrics.serviceMonitor.enabled -}}
{{- $mistakes = append $mistakes "metrics.podMonitor and metrics.serviceMonitor are both enabled: every series would be scraped twice" -}}
{{- end -}}
{{- if and .Values.podDisruptionBudget.minAvailable .Values.podDisruptionBudget.maxUnavailable -}}
{{- $mistakes = append $mistakes "podDisruptionBudget has both minAvailable and maxUnavailable: set one of them to null" -}}
{{- end -}}
{{- if gt (int .Values.cluster.bootstrapExpect) (int .Values.cluster.seedCount) -}}
{{- $mistakes = append $mistakes (printf "cluster.bootstrapExpect is %d: at most cluster.seedCount, %d, whose names every node is given" (int .Values.cluster.bootstrapExpect) (int .Values.cluster.seedCount)) -}}
{{- end -}}
{{- if and .Values.gateway.auth.anonymous .Values.gateway.auth.existingSecret -}}
{{- $mistakes = append $mistakes "gateway.auth has both anonymous and existingSecret: either everybody may use the gateway, or whoever has a token" -}}
{{- end -}}
{{- if not (or .Values.kubernetes.enabled .Values.gateway.auth.anonymous .Values.gateway.auth.existingSecret) -}}
{{- $mistakes = append $mistakes "kubernetes.enabled=false needs gateway.auth.existingSecret, a Secret with tokens for the gateway, or gateway.auth.anonymous=true: without the API the nodes can't make a first token" -}}
{{- end -}}
{{- if $mistakes -}}
{{- fail (printf "\n\nThe values of dht don't fit together:\n- %s\n" (join "\n- " $mistakes)) -}}
{{- end -}}
{{- end -}}

{{/*
A pod of `helm test`: the node's own image, restricted like it. Call with a dict of root, script, args, and isClient when it uses the
gateway: then it has the tokens and the certificate as files.
*/}}
{{- define "dht.testPod" -}}
{{- $tokens := ternary (include "dht.tokensSecretName" .root) "" (default false .isClient) -}}
{{- $certificate := ternary .root.Values.gateway.tls.existingSecret "" (default false .isClient) -}}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
{{- include "dht.imagePullSecrets" .root }}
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
    {{- if or $tokens $certificate }}
    env:
      {{- if $tokens }}
      - name: TOKENS_FILE
        value: /etc/dht-token/tokens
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
      {{- if $tokens }}
      - name: token
        mountPath: /etc/dht-token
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
  {{- with $tokens }}
  - name: token
    secret:
      secretName: {{ . }}
      items:
        - key: tokens
          path: tokens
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
