{{- include "dht.validate" . }}
{{- include "dht.validateVault" .Values.vault }}
{{- $probesPort := default 9465 .Values.probes.port }}
{{- $hasOidc := or .Values.oidc.kubernetes.enabled .Values.oidc.providers }}
{{- $mountsDeclaration := not (include "dht.hasOwnDeclarationFile" .) }}
{{- $suppliedSecret := include "dht.resolveSecret" (list $ .Values.cluster.existingSecret) }}
{{- $declaredSecrets := include "dht.declaredSecrets" . | fromJsonArray }}
{{- $minio := .Values.minio | default dict }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- $annotations := merge (include "dht.scalingAnnotations" . | fromYaml) (include "dht.declarationAnnotations" . | fromYaml) }}
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.fullname" .) "component" "node" "annotations" $annotations) | nindent 2 }}
spec:
  replicas: {{ include "dht.replicas" . }}
  serviceName: {{ include "dht.headlessName" . }}
  podManagementPolicy: {{ .Values.podManagementPolicy }}
  revisionHistoryLimit: {{ .Values.revisionHistoryLimit }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  updateStrategy:
    type: {{ .Values.updateStrategy.type }}
    {{- if eq .Values.updateStrategy.type "RollingUpdate" }}
    rollingUpdate:
      partition: {{ .Values.updateStrategy.partition }}
    {{- end }}
  {{- if .Values.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy:
    whenScaled: {{ .Values.persistence.retentionPolicy.whenScaled }}
    whenDeleted: {{ .Values.persistence.retentionPolicy.whenDeleted }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "dht.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        {{- include "dht.selectorLabels" . | nindent 8 }}
        app.kubernetes.io/component: node
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: dht
        {{- if .Values.metrics.annotations }}
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ .Values.admin.port | quote }}
        prometheus.io/path: /metrics
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- tpl (toYaml .) $ | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "dht.serviceAccountName" . }}
      automountServiceAccountToken: {{ .Values.kubernetes.enabled }}
      # A Service named dht would inject DHT_PORT=tcp://... and override the node's setting.
      enableServiceLinks: false
      # Keeps the node from being PID 1, for which the kernel drops SIGTERM until a handler is installed. Otherwise, a
      # pod deleted during startup would run until its grace period expires.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "dht.imagePullSecrets" . | nindent 6 }}
      securityContext:
        {{- include "dht.podSecurityContext" . | nindent 8 }}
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
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.hostAliases }}
      hostAliases:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "dht.affinity" . }}
      affinity:
        {{- . | nindent 8 }}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if not (and (eq .Values.topologySpread.hostname "off") (eq .Values.topologySpread.zone "off")) }}
      topologySpreadConstraints:
        {{- include "dht.spread" (dict "root" . "mode" .Values.topologySpread.hostname "key" "kubernetes.io/hostname") | trim | nindent 8 }}
        {{- include "dht.spread" (dict "root" . "mode" .Values.topologySpread.zone "key" "topology.kubernetes.io/zone") | trim | nindent 8 }}
      {{- end }}
      {{- if or .Values.initContainers $minio.claim }}
      initContainers:
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $minio.claim }}
        {{- include "dht.minioCheck" . | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: dht
          image: {{ include "dht.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Run Node.js directly, because a shell or npm wrapper would swallow SIGTERM.
          {{- if $minio.enabled }}
          command: ["node", "/opt/dht/bin/dht.js", "server", "/data", "--address=:{{ .Values.gateway.port }}", "--console-address=:{{ .Values.console.port }}"]
          {{- else }}
          command: ["node", "/opt/dht/bin/dht.js", "node"]
          {{- end }}
          # Kills a hung node. The kubelet stops probing a terminating pod, and would wait for the whole grace period.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    timeout 20 bash -c 'exec 3<>/dev/tcp/localhost/{{ $probesPort }} && printf "GET /livez HTTP/1.0\r\n\r\n" >&3 && cat <&3'
                    [ $? != 124 ] || grep -lszx /opt/dht/bin/dht.js /proc/[0-9]*/cmdline | while IFS=/ read -r _ _ pid _; do kill -9 "$pid"; done
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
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
            {{- if $hasOidc }}
            - name: DHT_OIDC_PROVIDERS_FILE
              value: /etc/dht/oidc/providers.json
            {{- end }}
            {{- if .Values.vault.address }}
            {{- include "dht.vaultEnv" .Values.vault | trim | nindent 12 }}
            {{- end }}
            {{- if $mountsDeclaration }}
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
            - name: DHT_ADMIN_LISTEN
              value: "::"
            - name: DHT_ADMIN_PORT
              value: {{ .Values.admin.port | quote }}
            - name: DHT_PROBE_PORT
              value: {{ $probesPort | quote }}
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
              value: {{ .Values.membership.outAfterSeconds | quote }}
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
              value: {{ .Values.membership.reapAfterSeconds | quote }}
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
            {{- $entry := omit $webhook "authTokenSecret" }}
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
            - name: DHT_LOG_LEVEL
              value: {{ .Values.logging.level }}
            - name: DHT_LOG_FORMAT
              value: {{ .Values.logging.format }}
            # Leaves room under the memory limit for off-heap caches and buffers.
            - name: NODE_OPTIONS
              value: --max-old-space-size-percentage={{ .Values.heapPercent }}
            {{- range $name, $value := .Values.config }}
            - name: {{ $name }}
              value: {{ $value | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- tpl (toYaml .) $ | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- tpl (toYaml .) $ | nindent 12 }}
          {{- end }}
          ports:
            - name: peer
              containerPort: {{ .Values.peer.port }}
            - name: http
              containerPort: {{ .Values.gateway.port }}
            - name: console
              containerPort: {{ .Values.console.port }}
            {{- if (.Values.website).enabled }}
            - name: website
              containerPort: {{ default 8081 .Values.website.port }}
            {{- end }}
            - name: admin
              containerPort: {{ .Values.admin.port }}
            - name: probes
              containerPort: {{ $probesPort }}
          {{- range $probe, $path := dict "startup" "/startupz" "liveness" "/livez" "readiness" "/readyz" }}
          {{- $values := index $.Values.probes $probe }}
          {{- if $values.enabled }}
          {{ $probe }}Probe:
            httpGet:
              path: {{ $path }}
              port: probes
            {{- toYaml (omit $values "enabled") | nindent 12 }}
            {{- if ne $probe "readiness" }}
            # A hung process ignores SIGTERM, and would otherwise be kept for the pod's whole grace period.
            terminationGracePeriodSeconds: 30
            {{- end }}
          {{- end }}
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/dht
            {{- if $minio.claim }}
            - {{ include "dht.minioMount" . }}
            - name: minio-root
              mountPath: /etc/dht/minio
              readOnly: true
            {{- end }}
            {{- if $minio.enabled }}
            # `dht server` writes only here, so the volume has the same layout under both commands.
            - name: data
              mountPath: /data/.dht
            {{- end }}
            - name: tmp
              mountPath: /tmp
            {{- if and $suppliedSecret .Values.kubernetes.enabled }}
            - name: cluster
              mountPath: /etc/dht/cluster-supplied
              readOnly: true
            - name: cluster-merged
            {{- else }}
            - name: cluster
            {{- end }}
              mountPath: /etc/dht/cluster
              readOnly: true
            {{- if .Values.gateway.auth.rootKeySecret }}
            - name: root-key
              mountPath: /etc/dht/root-key
              readOnly: true
            {{- end }}
            {{- if .Values.gateway.tls.existingSecret }}
            - name: gateway-tls
              mountPath: /etc/dht/gateway-tls
              readOnly: true
            {{- end }}
            {{- if .Values.brokersSecret }}
            - name: brokers
              mountPath: /etc/dht/brokers
              readOnly: true
            {{- end }}
            {{- if $hasOidc }}
            - name: oidc
              mountPath: /etc/dht/oidc
              readOnly: true
            {{- end }}
            {{- if .Values.oidc.existingSecret }}
            - name: oidc-secret
              mountPath: /etc/dht/oidc-secret
            {{- end }}
            {{- if .Values.vault.address }}
            - name: vault
              mountPath: /etc/dht/vault
              readOnly: true
            {{- end }}
            {{- if $mountsDeclaration }}
            - name: declaration
              mountPath: /etc/dht/declaration
              readOnly: true
            {{- end }}
            {{- range $index, $name := $declaredSecrets }}
            - name: declared-secret-{{ $index }}
              mountPath: /etc/dht/declared-secrets/{{ $name }}
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- if $minio.claim }}
        {{- include "dht.minioVolumes" . | nindent 8 }}
        {{- end }}
        - name: cluster
          secret:
            secretName: {{ default (include "dht.secretName" .) $suppliedSecret }}
        {{- if and $suppliedSecret .Values.kubernetes.enabled }}
        # The later source takes precedence.
        - name: cluster-merged
          projected:
            sources:
              - secret:
                  name: {{ include "dht.secretName" . }}
              - secret:
                  name: {{ $suppliedSecret }}
        {{- end }}
        {{- with include "dht.resolveSecret" (list $ .Values.gateway.auth.rootKeySecret) }}
        - name: root-key
          secret:
            secretName: {{ . }}
            items:
              - key: rootKey
                path: rootKey
        {{- end }}
        {{- with include "dht.resolveSecret" (list $ .Values.gateway.tls.existingSecret) }}
        - name: gateway-tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with include "dht.resolveSecret" (list $ .Values.brokersSecret) }}
        - name: brokers
          secret:
            secretName: {{ . | quote }}
        {{- end }}
        {{- if $hasOidc }}
        - name: oidc
          configMap:
            name: {{ include "dht.fullname" . }}-oidc
        {{- end }}
        {{- with include "dht.resolveSecret" (list $ .Values.oidc.existingSecret) }}
        - name: oidc-secret
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- if .Values.vault.address }}
        {{- include "dht.vaultVolume" . | nindent 8 }}
        {{- end }}
        {{- if $mountsDeclaration }}
        # Optional, like its Secrets, so that a missing one cannot keep the nodes from starting.
        - name: declaration
          configMap:
            name: {{ include "dht.declarationName" . }}
            optional: true
        {{- end }}
        {{- range $index, $name := $declaredSecrets }}
        - name: declared-secret-{{ $index }}
          secret:
            secretName: {{ $name | quote }}
            optional: true
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- tpl (toYaml .) $ | nindent 8 }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    # The API server adds the type, whose absence Argo CD reports as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "dht.selectorLabels" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes:
          {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- if not (kindIs "invalid" .Values.persistence.storageClassName) }}
        storageClassName: {{ .Values.persistence.storageClassName | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
        {{- with .Values.persistence.selector }}
        selector:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .Values.persistence.dataSource }}
        dataSource:
          {{- toYaml . | nindent 10 }}
        {{- end }}
  {{- end }}
