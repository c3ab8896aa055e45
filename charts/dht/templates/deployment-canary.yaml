{{- $canary := .Values.canary }}
{{- if $canary.enabled }}
{{- $keySecret := default (include "dht.rootKeySecretName" .) (include "dht.resolveSecret" (list $ $canary.accessKeySecret)) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.canaryName" .) "component" "canary") | nindent 2 }}
spec:
  # Never run two canaries at once: they share state in the cluster, and the older one exits.
  replicas: 1
  strategy:
    type: Recreate
  revisionHistoryLimit: {{ .Values.revisionHistoryLimit }}
  selector:
    matchLabels:
      {{- include "dht.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: canary
  template:
    metadata:
      labels:
        {{- include "dht.labels" . | nindent 8 }}
        app.kubernetes.io/component: canary
      {{- if .Values.metrics.annotations }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ $canary.port | quote }}
        prometheus.io/path: /metrics
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "dht.imagePullSecrets" . | nindent 6 }}
      securityContext:
        {{- include "dht.podSecurityContext" . | nindent 8 }}
      {{- with $canary.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $canary.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: canary
          image: {{ include "dht.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - node
            - /opt/dht/bin/dht.js
            - canary
            - "--listen=::"
            - --port={{ $canary.port }}
            - --bucket={{ $canary.bucket }}
            - --objects={{ $canary.objects }}
            - --rate={{ $canary.rate }}
            - --max-size={{ int $canary.sizeMaxBytes }}
            - --timeout={{ $canary.timeoutSeconds }}
            - --prefix={{ $canary.prefix }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          env:
            - name: DHT_URL
              value: {{ default (printf "%s://%s:%v" (ternary "https" "http" (ne .Values.gateway.tls.existingSecret "")) (include "dht.fullname" .) .Values.gateway.service.port) (join "," $canary.urls) | quote }}
            {{- if $keySecret }}
            - name: DHT_TOKEN_FILE
              value: /etc/dht/access-key/key
            {{- end }}
            {{- if $canary.caSecret }}
            - name: NODE_EXTRA_CA_CERTS
              value: /etc/dht/gateway-ca/ca.crt
            {{- end }}
            - name: NODE_OPTIONS
              value: --max-old-space-size-percentage={{ .Values.heapPercent }}
          ports:
            - name: canary
              containerPort: {{ $canary.port }}
          livenessProbe:
            httpGet:
              path: /livez
              port: canary
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            {{- toYaml $canary.resources | nindent 12 }}
          {{- if or $keySecret $canary.caSecret }}
          volumeMounts:
            {{- if $keySecret }}
            - name: access-key
              mountPath: /etc/dht/access-key
              readOnly: true
            {{- end }}
            {{- if $canary.caSecret }}
            - name: gateway-ca
              mountPath: /etc/dht/gateway-ca
              readOnly: true
            {{- end }}
      volumes:
        {{- if $keySecret }}
        # Not optional, so the pod waits until the first node has generated the root key.
        - name: access-key
          secret:
            secretName: {{ $keySecret }}
            items:
              - key: {{ ternary "rootKey" "key" (empty $canary.accessKeySecret) }}
                path: key
        {{- end }}
        {{- if $canary.caSecret }}
        - name: gateway-ca
          secret:
            secretName: {{ include "dht.resolveSecret" (list $ $canary.caSecret) }}
        {{- end }}
          {{- end }}
{{- end }}
