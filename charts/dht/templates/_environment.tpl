{{/* The variables that follow from the values, as a YAML list. _config.tpl applies the overrides. */}}
{{- define "dht.chartEnv" -}}
{{- $minio := .Values.minio | default dict -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: HELM_RELEASE
  value: {{ .Release.Name | quote }}
- name: DHT_HOST
  value: $(POD_NAME)
- name: DHT_PORT
  value: {{ .Values.peer.port | quote }}
- name: DHT_ADVERTISE
  value: $(POD_NAME).{{ include "dht.peerDomain" . }}:{{ .Values.peer.port }}
- name: DHT_JOIN
  value: {{ include "dht.seeds" . }}
- name: DHT_BOOTSTRAP_EXPECT
  value: {{ max .Values.cluster.bootstrapExpect (include "dht.code" . | fromJson).width | quote }}
{{- with .Values.restore.id }}
- name: DHT_RESTORE
  value: {{ . | quote }}
{{- end }}
{{- with .Values.restore.without }}
{{- $names := list }}
{{- range . }}
{{- $names = append $names (printf "%s-%d:%d" (include "dht.fullname" $) (int .) (int $.Values.peer.port)) }}
{{- end }}
- name: DHT_RESTORE_WITHOUT
  value: {{ join "," $names | quote }}
{{- end }}
- name: DHT_LISTEN
  value: "::"
- name: DHT_HTTP_LISTEN
  value: "::"
- name: DHT_HTTP_PORT
  value: {{ .Values.gateway.port | quote }}
- name: DHT_CONSOLE_PORT
  value: {{ .Values.console.port | quote }}
{{- with .Values.console.publicUrl }}
- name: DHT_PUBLIC_URL
  value: {{ . | quote }}
{{- end }}
{{- if (.Values.website).enabled }}
- name: DHT_WEBSITE_PORT
  value: {{ default 8081 .Values.website.port | quote }}
{{- with .Values.website.domains }}
- name: DHT_WEBSITE_DOMAIN
  value: {{ join "," . | quote }}
{{- end }}
{{- end }}
- name: DHT_HTTP_REQUESTS_MAX
  value: {{ .Values.gateway.maxConcurrentRequests | quote }}
- name: DHT_ALLOWED_HOSTS
  value: {{ include "dht.allowedHosts" . | quote }}
{{- if or .Values.oidc.kubernetes.enabled .Values.oidc.providers }}
- name: DHT_OIDC_PROVIDERS_FILE
  value: /etc/dht/oidc/providers.json
{{- end }}
{{- if .Values.vault.address }}
{{- include "dht.vaultEnv" .Values.vault }}
{{- end }}
{{- if not (include "dht.hasOwnDeclarationFile" .) }}
- name: DHT_DECLARATION_FILE
  value: /etc/dht/declaration/declaration.json
{{- end }}
{{- if .Values.gateway.auditLog }}
- name: DHT_AUDIT_LOG
  value: "-"
{{- end }}
{{- if .Values.gateway.auditReads }}
- name: DHT_AUDIT_READS
  value: "true"
{{- end }}
{{- with .Values.gateway.buckets }}
- name: DHT_BUCKETS
  value: {{ join "," . | quote }}
{{- end }}
{{- with .Values.gateway.trustedProxies }}
- name: DHT_TRUSTED_PROXIES
  value: {{ join "," . | quote }}
{{- end }}
{{- if not (kindIs "invalid" .Values.oidc.keyMaxDuration) }}
- name: DHT_OIDC_KEY_MAX_DURATION
  value: {{ int .Values.oidc.keyMaxDuration | quote }}
{{- end }}
{{- with .Values.gateway.stsMaxDuration }}
- name: DHT_STS_MAX_DURATION
  value: {{ int . | quote }}
{{- end }}
{{- with .Values.gateway.s3Domain }}
- name: DHT_S3_DOMAIN
  value: {{ . | quote }}
{{- end }}
{{- with .Values.cluster.s3Profile }}
- name: DHT_S3_PROFILE
  value: {{ . | quote }}
{{- end }}
- name: DHT_CORS_ORIGINS
  value: {{ .Values.gateway.corsOrigins | default (list "none") | join "," | quote }}
- name: DHT_ADMIN_LISTEN
  value: "::"
- name: DHT_ADMIN_PORT
  value: {{ .Values.admin.port | quote }}
- name: DHT_PROBE_PORT
  value: {{ default 9465 .Values.probes.port | quote }}
- name: DHT_DATA_DIR
  value: {{ if $minio.enabled }}/data/.dht{{ else }}/var/lib/dht{{ end }}
{{- if $minio.claim }}
- name: MINIO_ROOT_USER_FILE
  value: /etc/dht/minio/user
- name: MINIO_ROOT_PASSWORD_FILE
  value: /etc/dht/minio/password
{{- end }}
{{- if .Values.cluster.code }}
- name: DHT_CODE
  value: {{ .Values.cluster.code | quote }}
{{- else }}
- name: DHT_REPLICAS
  value: {{ .Values.cluster.replicationFactor | quote }}
{{- end }}
{{- with .Values.cluster.weight }}
- name: DHT_WEIGHT
  value: {{ toJson . | trimAll "\"" | quote }}
{{- end }}
{{- with .Values.persistence.reserveMiB }}
- name: DHT_DISK_RESERVE
  value: {{ int . | quote }}
{{- end }}
- name: DHT_TOKENS
  value: {{ .Values.cluster.tokens | quote }}
- name: DHT_CANDIDATES
  value: {{ .Values.cluster.candidates | quote }}
- name: DHT_OUT_AFTER
  value: {{ int .Values.membership.outAfterSeconds | quote }}
- name: DHT_MACHINE
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
# Empty before Kubernetes 1.35, the first version to copy node topology labels to pods.
- name: DHT_ZONE
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['topology.kubernetes.io/zone']
{{- if .Values.kubernetes.enabled }}
- name: DHT_KUBERNETES_NAMESPACE
  value: $(POD_NAMESPACE)
- name: DHT_KUBERNETES_STATEFUL_SET
  value: {{ include "dht.fullname" . }}
- name: DHT_KUBERNETES_SECRET
  value: {{ include "dht.secretName" . }}
- name: DHT_KUBERNETES_SECRET_DIR
  value: /etc/dht/cluster
{{- if .Values.kubernetes.zoneFromNode }}
- name: DHT_KUBERNETES_ZONE
  value: "true"
{{- end }}
- name: DHT_LEAVE_POLICY
  value: {{ .Values.shutdown.leavePolicy }}
- name: DHT_REAP_AFTER
  value: {{ int .Values.membership.reapAfterSeconds | quote }}
{{- else }}
- name: DHT_LEAVE_POLICY
  value: {{ ternary "never" .Values.shutdown.leavePolicy (eq .Values.shutdown.leavePolicy "auto") }}
{{- end }}
# Also mounted, so that a restart does not need the API server. Empty until the first node populates it.
- name: DHT_CLUSTER_SECRET_FILE
  value: /etc/dht/cluster/secret
- name: DHT_DRAIN_DELAY
  value: {{ .Values.shutdown.drainDelaySeconds | quote }}
- name: DHT_HTTP_DRAIN
  value: {{ .Values.shutdown.httpDrainSeconds | quote }}
{{- if .Values.gateway.auth.anonymous }}
- name: DHT_ANONYMOUS
  value: "true"
{{- else }}
{{- $rootKeyFile := "/etc/dht/cluster/rootKey" }}
{{- if .Values.gateway.auth.rootKeySecret }}
{{- $rootKeyFile = "/etc/dht/root-key/rootKey" }}
- name: DHT_ROOT_KEY_FILE
  value: {{ $rootKeyFile }}
{{- end }}
# For the CLI inside the pod: kubectl exec {{ include "dht.fullname" . }}-0 -- dht ls
- name: DHT_TOKEN_FILE
  value: {{ $rootKeyFile }}
{{- end }}
{{- if .Values.gateway.tls.existingSecret }}
- name: DHT_TLS_CERT_FILE
  value: /etc/dht/gateway-tls/tls.crt
- name: DHT_TLS_KEY_FILE
  value: /etc/dht/gateway-tls/tls.key
{{- end }}
{{- if .Values.webhooks }}
{{- $webhooks := list }}
{{- range $index, $webhook := .Values.webhooks }}
{{- $entry := omit $webhook "authTokenSecret" "endpointSecret" }}
{{- $url := default "" $webhook.endpoint }}
{{- /* A "/", "?" or "#" in a password ends the authority early. See UNENCODED_CREDENTIALS in webhook.ts. */}}
{{- $isMalformed := regexMatch `^https?://([^/?\[]*:\d*[^\d/?]|.*#).*@` $url }}
{{- $isAmbiguous := and (regexMatch `^https?://([^/?.]*:\d+|[^/?]*:)(/[^?]*|(/[^?]*)?\?[^=]*)@` $url) (not (regexMatch `^https?://(localhost:|\[)` $url)) }}
{{- if eq (empty $webhook.endpoint) (empty $webhook.endpointSecret) }}
{{- fail (printf "webhook %s: set either endpoint or endpointSecret" $webhook.name) }}
{{- else if not (regexMatch "^(https?://|$)" $url) }}
{{- /* The schema's error would quote the URL, which may contain a password. */}}
{{- fail (printf "webhook %s: the endpoint must begin with http:// or https://" $webhook.name) }}
{{- else if or (regexMatch "^https?://[^/?#]*@" $url) $isMalformed $isAmbiguous }}
{{- fail (printf "webhook %s: the pod's spec would show the credentials in its endpoint; put the URL in a Secret, and name that in endpointSecret. If the @ belongs to the path, write it as %%40" $webhook.name) }}
{{- end }}
{{- with $webhook.endpointSecret }}
{{- $_ := set $entry "endpoint" (printf "$(WEBHOOK_ENDPOINT_%d)" $index) }}
- name: WEBHOOK_ENDPOINT_{{ $index }}
  valueFrom:
    secretKeyRef: {{ dict "name" (include "dht.resolveSecret" (list $ .name)) "key" .key | toJson }}
{{- end }}
{{- with $webhook.authTokenSecret }}
{{- $_ := set $entry "authToken" (printf "$(WEBHOOK_TOKEN_%d)" $index) }}
- name: WEBHOOK_TOKEN_{{ $index }}
  valueFrom:
    secretKeyRef: {{ dict "name" (include "dht.resolveSecret" (list $ .name)) "key" .key | toJson }}
{{- end }}
{{- $webhooks = append $webhooks $entry }}
{{- end }}
- name: DHT_WEBHOOKS
  value: {{ toJson $webhooks | quote }}
{{- end }}
{{- with .Values.brokers }}
- name: DHT_BROKERS
  value: {{ toJson . | quote }}
{{- end }}
{{- if .Values.brokersSecret }}
- name: DHT_BROKERS_FILE
  value: /etc/dht/brokers/brokers.json
{{- end }}
- name: DHT_METRICS_PER_PEER
  value: {{ .Values.metrics.perPeer | quote }}
- name: DHT_METRICS_BUCKETS
  value: {{ .Values.metrics.buckets | default 0 | quote }}
{{- if include "dht.metricsTokenSecret" . }}
- name: DHT_METRICS_TOKEN_FILE
  value: /etc/dht/metrics/token
{{- end }}
- name: DHT_LOG_LEVEL
  value: {{ .Values.logging.level }}
- name: DHT_LOG_FORMAT
  value: {{ .Values.logging.format }}
# Leaves room under the memory limit for off-heap caches and buffers.
- name: NODE_OPTIONS
  value: --max-old-space-size-percentage={{ .Values.heapPercent }}
{{- end -}}
