global:
  imageRegistry: registry.example.org
  imagePullSecrets: [mirror]
replicaCount: 5
commonLabels: { team: storage }
commonAnnotations: { owner: storage@example.org }
cluster:
  existingSecret: my-ring
membership: { outAfterSeconds: 1200, reapAfterSeconds: 900 }
gateway:
  service: { type: LoadBalancer, port: 443, loadBalancerSourceRanges: [192.0.2.0/24], externalTrafficPolicy: Local, annotations: { example.org/lb: internal } }
  ingress: { enabled: true, className: nginx, hosts: [files.example.org], annotations: { nginx.ingress.kubernetes.io/proxy-body-size: "0" } }
  httpRoute: { enabled: true, parentRefs: [{ name: public }], hostnames: [files.example.org] }
  auditLog: true
  auditReads: true
  buckets: [photos, logs]
  s3Domain: s3.example.org
  trustedProxies: [10.0.0.0/8]
  stsMaxDuration: 604800
  auth: { rootKeySecret: root-key }
  tls: { existingSecret: gateway-tls }
console: { publicUrl: https://files.example.org, ingress: { enabled: true, className: nginx, hosts: [console.example.org] } }
oidc:
  keyMaxDuration: 2592000
  kubernetes: { enabled: true }
  existingSecret: oidc-client
  providers:
    - name: corp
      issuer: https://login.example.org
      groupsClaim: groups
      console: { url: https://console.example.org, clientId: dht, clientSecretFile: /etc/dht/oidc-secret/client-secret }
vault: { address: "https://vault.example.org", namespace: storage, caSecret: vault-ca, kubernetes: { role: dht } }
persistence: { size: 100Gi, storageClassName: fast, accessModes: [ReadWriteOncePod], annotations: { backup: none } }
networkPolicy:
  enabled: true
  allowFrom: [{ namespaceSelector: { matchLabels: { team: web } } }]
  metricsFrom: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
podDisruptionBudget: { unhealthyPodEvictionPolicy: IfHealthyBudget }
topologySpread: { hostname: hard, zone: soft }
metrics:
  perPeer: true
  buckets: 20
  annotations: true
  podMonitor: { enabled: true, labels: { release: prometheus } }
  prometheusRule: { enabled: true, labels: { release: prometheus }, alertLabels: { team: storage }, disabled: [DhtStorageSlow], overrides: { DhtTargetDown: { for: 10m, severity: critical } } }
  dashboards: { enabled: true, folder: Storage, annotations: { example.org/team: storage }, namespace: monitoring }
podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null }
config: { DHT_HTTP_CONNECTIONS_MAX: "20000" }
extraEnv: [{ name: TZ, value: "{{ .Release.Name }}" }]
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: { name: "{{ .Release.Name }}-extra" }
declaration:
  buckets:
    - { name: gallery, versioning: true, quota: { bytes: 10737418240 }, anonymous: [read] }
    - { name: uploads, cors: [{ origins: ["https://*.example.org"], methods: [PUT], headers: ["*"], exposedHeaders: [ETag], maxAgeSeconds: 600 }] }
  policies:
    - name: read-gallery
      document:
        Version: "2012-10-17"
        Statement: [{ Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::gallery/*" }]
  groups:
    - { name: viewers, policies: [read-gallery] }
  users:
    - { name: gallery, groups: [viewers], keys: [{ accessKey: gallery, existingSecret: app-keys }] }
    - { name: auditor, policies: [diagnostics] }
