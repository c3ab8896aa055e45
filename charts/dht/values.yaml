# The defaults deploy three nodes with encrypted, authenticated peer traffic, one volume per node and a
# PodDisruptionBudget. The table in README.md is generated from the comments below.

global:
  # -- Overrides image.registry, for mirrors and air-gapped installs.
  imageRegistry: ""
  # -- Pull secrets added to imagePullSecrets.
  imagePullSecrets: []

# -- Overrides the chart name in resource names.
nameOverride: ""
# -- Overrides the full resource name prefix. Truncated to 52 characters.
fullnameOverride: ""
# -- Labels added to every resource.
commonLabels: {}
# -- Annotations added to every resource.
commonAnnotations: {}

image:
  # -- Image registry. Leave empty to use a locally built image loaded into the cluster.
  registry: ""
  # -- Image repository.
  repository: dht
  # -- Image tag. Defaults to the chart's appVersion.
  tag: ""
  # -- Image digest (sha256:...). Takes precedence over the tag.
  digest: ""
  # -- Image pull policy.
  pullPolicy: IfNotPresent
# -- Image pull secrets.
imagePullSecrets: []

# -- Number of nodes. Empty keeps the live count, so that `kubectl scale` works, and means 3 at installation and under
# `helm template`, or 1 with minio.claim. null also keeps the live count, but fails if it cannot be read.
replicaCount: ""

cluster:
  # -- Existing Secret with a `secret` key of at least 32 bytes. It is never written. If empty, the first pod generates
  # the secret in `<fullname>-cluster`. Like every Secret name in these values, it can be a template.
  existingSecret: ""
  # -- Replicas per object, capped at the number of nodes. For an existing cluster, run `dht topology replicas` first.
  replicationFactor: 3
  # -- Lets replicaCount shrink the cluster below the replication factor, which leaves fewer copies of every object.
  acceptFewerReplicas: false
  # -- Erasure code K+M, such as `4+2`, in place of replicationFactor. Needs at least K + M nodes. Applies only at
  # bootstrap; for an existing cluster, run `dht topology code` first. See docs/operations/erasure-coding.md.
  code: ""
  # -- Weight with which a node joins: a number, or `auto` for the usable GiB of its volume. Empty follows the cluster.
  weight: ""
  # -- S3 defaults of a new cluster: `minio` or `aws`. Empty means `minio`. For an existing cluster, run
  # `dht topology profile` first. See docs/reference/minio-differences.md#s3-profiles.
  s3Profile: ""
  # -- Tokens (virtual nodes) per node on the hash ring.
  tokens: 16
  # -- Candidate positions evaluated per token. The one that gives the best balance is used.
  candidates: 8
  # -- Nodes required to bootstrap the cluster. Applies only with kubernetes.enabled=false; otherwise min(3, replicas)
  # is used. A code raises it, and seedCount, to K + M.
  bootstrapExpect: 3
  # -- Number of pods, starting at ordinal 0, that serve as seeds.
  seedCount: 3
  # -- DNS domain of the Kubernetes cluster.
  domain: cluster.local

membership:
  # -- Seconds before a down member is removed automatically and its data re-replicated. 0 disables automatic removal.
  outAfterSeconds: 600
  # -- Seconds before a down member is removed if its ordinal is outside the StatefulSet's replica count.
  reapAfterSeconds: 600

restore:
  # -- ID of a restore from volume snapshots of all pods; see docs/operations/snapshot-restore.md. Use a new ID for each
  # restore. It takes effect once, so it can stay set.
  id: ""
  # -- Ordinals of the pods that have no snapshot. The restore removes their members.
  without: []

# Takes over the data and root credentials of a single-pod MinIO in this namespace. See docs/guides/minio-helm.md.
minio:
  # -- Runs the nodes with MinIO's defaults and MINIO_* variables. The cluster must come from `claim`. Keep it set.
  enabled: false
  # -- MinIO's PVC, which a single pod copies to its own volume. Unset it once that pod is ready.
  claim: ""
  # -- Directory within the claim that MinIO served.
  subPath: ""
  # -- Secret with MinIO's root credentials, which are copied to `<fullname>-cluster`. Needed only with `claim`.
  secret: ""
  # -- Its key for the user: `rootUser` in MinIO's chart, `root-user` in Bitnami's, and `accesskey` in older ones.
  userKey: rootUser
  # -- Its key for the password: `rootPassword`, `root-password` or `secretkey`.
  passwordKey: rootPassword
  # -- Name of an additional Service for port 9000, which replaces MinIO's. Set it once that has been removed.
  serviceName: ""

shutdown:
  # -- Whether a node leaves the cluster on SIGTERM. auto: leave on scale-down, otherwise restart. never: always
  # restart. always: leave if the checks of dht leave pass.
  leavePolicy: auto
  # -- Seconds to keep accepting connections after SIGTERM, so that load balancers can deregister the pod.
  drainDelaySeconds: 10
  # -- Seconds allowed for in-flight requests to complete.
  httpDrainSeconds: 30
  # -- Seconds reserved for the final flush to disk.
  flushSeconds: 15
# -- Maximum shutdown time. A pod needs more than a minute only if it hands off its data, or if a rolling update must wait
# for another pod's rebuild.
terminationGracePeriodSeconds: 43200

kubernetes:
  # -- Lets nodes use the Kubernetes API to detect scale-downs and generate the cluster secret and root key. If false,
  # cluster.existingSecret and gateway.auth.rootKeySecret are required, and SIGTERM is treated as a restart unless
  # shutdown.leavePolicy is always.
  enabled: true
  # -- Reads each pod's zone from its Kubernetes node. Needed for zone-aware placement before Kubernetes 1.35. Adds a
  # ClusterRole that may get nodes.
  zoneFromNode: false

# -- Any setting of docs/reference/settings.md by its variable, for example `{ DHT_LOG_LEVEL: debug }`. It overrides the
# chart's value for that setting, also in Services, probes and checks. null removes the override. Pass secrets through
# extraEnv with a secretKeyRef.
config: {}

gateway:
  # -- Gateway container port.
  port: 8080
  # -- Maximum concurrent object requests per node. Excess requests receive 503 with Retry-After.
  maxConcurrentRequests: 512
  # -- Additional hostnames accepted in the Host and Origin headers of unauthenticated requests, such as that of a load
  # balancer. Service names, gateway.ingress.hosts and gateway.httpRoute.hostnames are included automatically.
  allowedHosts: []
  # -- IP addresses or CIDR ranges of the ingress controller or load balancer. Their X-Forwarded-For and X-Forwarded-Proto
  # headers give the client address and scheme for bucket policies, sign-in throttling and the audit log.
  # Without it, conditions on aws:SourceIp deny every request through an Ingress or HTTPRoute.
  trustedProxies: []
  # -- Longest lifetime of temporary credentials in seconds, from 900 to 604800. If null, it is 12 hours.
  stsMaxDuration: null
  # -- Writes a JSON line to standard output for every write, denied request, console sign-in and lifecycle deletion.
  auditLog: false
  # -- Also writes permitted reads and listings to the audit log.
  auditReads: false
  # -- Buckets to create at startup if missing. Superseded by `declaration.buckets`.
  buckets: []
  # -- Base domain for virtual-hosted-style S3 requests. With s3.example.org, photos.s3.example.org addresses the bucket
  # photos.
  s3Domain: ""
  # -- Origins whose scripts may use STS, and the buckets that have no CORS configuration. `["*"]` allows all,
  # which is `{*}` with `--set`.
  corsOrigins: []
  service:
    # -- Type of the client Service.
    type: ClusterIP
    # -- Port of the client Service.
    port: 80
    # -- Node port, for the NodePort and LoadBalancer types.
    nodePort: null
    # -- Annotations of the client Service.
    annotations: {}
    # -- Load balancer class.
    loadBalancerClass: ""
    # -- CIDR ranges that may connect to the LoadBalancer. Empty allows all.
    loadBalancerSourceRanges: []
    # -- Also publishes the console port on a LoadBalancer or NodePort Service.
    publishConsole: false
    # -- External traffic policy.
    externalTrafficPolicy: ""
    # -- Traffic distribution, for instance PreferClose.
    trafficDistribution: ""
    # -- IP family policy.
    ipFamilyPolicy: ""
    # -- Session affinity.
    sessionAffinity: ""
  ingress:
    # -- Creates an Ingress for the gateway.
    enabled: false
    # -- Ingress class name.
    className: ""
    # -- Ingress annotations. They override the chart's defaults for ingress-nginx: no body size limit, no request
    # buffering, and timeouts of an hour. Configure other controllers likewise.
    annotations: {}
    # -- Ingress hostnames.
    hosts: []
    # -- Ingress TLS configuration.
    tls: []
  httpRoute:
    # -- Creates a Gateway API HTTPRoute.
    enabled: false
    # -- HTTPRoute annotations.
    annotations: {}
    # -- Parent Gateways of the HTTPRoute.
    parentRefs: []
    # -- HTTPRoute hostnames.
    hostnames: []
    timeouts:
      # -- Time limit of a whole transfer, such as 2h. 0s disables it. Empty omits the field, for a Gateway that does not
      # support it.
      request: 0s
  auth:
    # -- Disables authentication, allowing anonymous reads and writes. By default, all requests except health checks and
    # metrics require an access key, and the first node generates the root key.
    anonymous: false
    # -- Existing Secret whose `rootKey` key holds ACCESS_KEY:SECRET_KEY, to use instead of a generated root key.
    rootKeySecret: ""
  tls:
    # -- Existing Secret of type kubernetes.io/tls. Enables HTTPS on the gateway.
    existingSecret: ""

# Buckets, users, groups and policies that the nodes reconcile without a restart. See docs/guides/declarations.md.
declaration:
  # -- Change it to apply an unchanged declaration again. With kubernetes.enabled=false, it must grow with every change.
  # Defaults to the Helm release revision.
  revision: null
  # -- Buckets: `name`, `versioning`, `objectLock`, `encryption`, `quota`, `anonymous`, `policy`, `lifecycle`, `cors`,
  # `tags`.
  buckets: []
  # -- Users: `name`, `policies`, `groups`, `grants`, `roles`, `mayCreateBuckets`, `disabled`, `webIdentities`, `keys`.
  # A key has `accessKey`, and either `generatedSecret` (a Secret to create, with AWS_* entries) or `existingSecret` and
  # `existingSecretKey` (default `secretKey`).
  users: []
  # -- Groups: `name`, `policies`.
  groups: []
  # -- Identity policies: `name`, `document`.
  policies: []

# -- Webhooks for bucket notifications, each with the ARN arn:minio:sqs::NAME:webhook. An entry has `name`, `endpoint`,
# and optionally `authTokenSecret` (`name` and `key` of a Secret), `ca` (PEM) and `timeoutSeconds`. For a URL with a
# password, `endpointSecret` (`name` and `key`) replaces `endpoint`. With a NetworkPolicy, also allow the
# receivers in networkPolicy.extraEgress.
webhooks: []

# -- Kafka, AMQP and NATS targets for bucket notifications, as in docs/guides/notifications.md#message-brokers. Only for those
# without credentials. With a NetworkPolicy, also allow the brokers in networkPolicy.extraEgress.
brokers: []
# -- Existing Secret whose key `brokers.json` has a JSON array of further brokers, which may have credentials. Restart
# the pods after changing it.
brokersSecret: ""

console:
  # -- Web console port, on the container and on the internal Service `<fullname>-console`.
  port: 9080
  # -- External gateway URL, such as https://files.example.org. The console uses it for presigned URLs.
  publicUrl: ""
  ingress:
    # -- Creates an Ingress for the console.
    enabled: false
    # -- Ingress class name.
    className: ""
    # -- Ingress annotations, with the same defaults as gateway.ingress. The console uploads parts of 16 MiB or more.
    annotations: {}
    # -- Ingress hostnames. Must differ from the gateway's, so that stored objects do not share an origin with the
    # console.
    hosts: []
    # -- Ingress TLS configuration.
    tls: []

website:
  # -- Serves buckets as static websites, anonymously and read-only, through a Service of their own. See
  # docs/guides/websites.md.
  enabled: false
  # -- Website port, on both the container and the Service.
  port: 8081
  # -- Base domains. With example.net, the bucket docs is served at docs.example.net. No host of the gateway or the
  # console may be under them.
  domains: []
  service:
    # -- Type of the website Service.
    type: ClusterIP
    # -- CIDR ranges that may connect to the LoadBalancer. Empty allows all.
    loadBalancerSourceRanges: []
    # -- Annotations of the website Service.
    annotations: {}
  # -- NetworkPolicy peers that may reach the website port. Empty allows all.
  allowFrom: []
  ingress:
    # -- Creates an Ingress for the websites.
    enabled: false
    # -- Ingress class name.
    className: ""
    # -- Ingress annotations.
    annotations: {}
    # -- Ingress hostnames, such as "*.example.net" or the name of a bucket. Required for the Ingress.
    hosts: []
    # -- Ingress TLS configuration.
    tls: []

oidc:
  kubernetes:
    # -- Lets pods exchange a projected service account token for temporary credentials. Adds the provider
    # `kubernetes`. See docs/guides/temporary-credentials.md#kubernetes-service-accounts.
    enabled: false
    # -- Audience that the projected tokens must have. Must differ from that of the Kubernetes API.
    audience: dht
  # -- OpenID Connect providers, in the format of --oidc-providers-file.
  providers: []
  # -- Existing Secret with the client secrets and CA certificates of the providers, mounted at /etc/dht/oidc-secret.
  existingSecret: ""
  # -- Longest lifetime in seconds of an access key that a single sign-on user creates. 0 forbids new ones. If null, it
  # is 30 days.
  keyMaxDuration: null
  # -- Ports of the providers, which the NetworkPolicy allows for egress.
  egressPorts:
    - 443

vault:
  # -- URL of a Vault or OpenBao server whose transit engine can hold the encryption keys. See docs/guides/protect-keys.md#vault.
  address: ""
  # -- Vault namespace.
  namespace: ""
  # -- Mount path of the transit engine.
  mount: transit
  # -- Name of the transit key, which must exist.
  key: dht
  # -- Existing Secret with a Vault token in the key `token`. Set either this or `vault.kubernetes.role`.
  tokenSecret: ""
  kubernetes:
    # -- Role for Vault's Kubernetes auth method.
    role: ""
    # -- Mount path of the auth method.
    mount: kubernetes
    # -- Audience of the projected service account token. Must match that of the role.
    audience: vault
  # -- Existing Secret with the certificates to trust for Vault in the key `ca.crt`.
  caSecret: ""
  # -- Allows an http:// address. Keys and tokens then cross the network unencrypted, unless a service mesh encrypts them.
  allowHttp: false
  # -- Seconds for which a node uses a key that Vault has unwrapped.
  cacheDuration: 300
  # -- Ports of Vault's pods, which the NetworkPolicy allows for egress in addition to the port of the address.
  egressPorts:
    - 8200

peer:
  # -- Peer RPC port. It is part of the node name, so do not change it on an existing cluster.
  port: 7400

admin:
  # -- Port for health checks, metrics and the admin API.
  port: 9464

persistence:
  # -- Creates a PVC per node. If false, an emptyDir is used and its data is deleted with the pod.
  enabled: true
  # -- Size of each volume.
  size: 10Gi
  # -- Free MiB that uploads must leave on each volume. null derives it from what deletes and compaction need.
  reserveMiB: null
  # -- Storage class. null selects the cluster default.
  storageClassName: null
  # -- PVC access modes. Prefer ReadWriteOncePod if the CSI driver supports it.
  accessModes:
    - ReadWriteOnce
  # -- PVC annotations.
  annotations: {}
  # -- PVC selector.
  selector: {}
  # -- PVC data source.
  dataSource: {}
  retentionPolicy:
    # -- Retain or Delete a volume on scale-down. Delete does not wait for the handoff, and `kubectl scale` to zero
    # deletes all data.
    whenScaled: Retain
    # -- Retain or Delete the volumes on uninstall. The cluster Secret is kept either way.
    whenDeleted: Retain

# -- Must be Parallel. OrderedReady deadlocks, because the first pod is not ready until its peers start.
podManagementPolicy: Parallel
updateStrategy:
  # -- RollingUpdate or OnDelete.
  type: RollingUpdate
  # -- Pods with a lower ordinal are not updated.
  partition: 0
# -- Seconds that a pod must stay ready before the next one is updated.
minReadySeconds: 10
# -- Number of StatefulSet revisions to retain.
revisionHistoryLimit: 3

probes:
  # -- Dedicated probe port, so that other traffic cannot delay probes.
  port: 9465
  startup:
    # -- Enables the startup probe. It passes during an index rebuild and the conversion of old data.
    enabled: true
    # -- Probe interval in seconds.
    periodSeconds: 5
    # -- Probe timeout in seconds.
    timeoutSeconds: 5
    # -- Consecutive failures before the container is restarted.
    failureThreshold: 120
  liveness:
    # -- Enables the liveness probe, which checks only that the event loop is responsive.
    enabled: true
    # -- Probe interval in seconds.
    periodSeconds: 10
    # -- Probe timeout in seconds.
    timeoutSeconds: 5
    # -- Consecutive failures before the container is restarted.
    failureThreshold: 6
  readiness:
    # -- Enables the readiness probe, which checks that the node can serve requests.
    enabled: true
    # -- Probe interval in seconds.
    periodSeconds: 5
    # -- Probe timeout in seconds.
    timeoutSeconds: 5
    # -- Consecutive failures before the pod is marked unready.
    failureThreshold: 3

# -- Node container resources. There is no CPU limit, because throttling stalls the event loop and triggers false
# failure detection. A pod then counts all cores of its machine, and its memory limit bounds its byte threads: the
# default of 1Gi allows all four, and a limit of 512Mi one. For sustained load, request 1Gi and 2 CPUs, or 4 CPUs for
# large objects.
resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 1Gi
# -- Maximum JavaScript heap size as a percentage of the memory limit.
heapPercent: 50

podSecurityContext:
  # -- Requires a non-root user.
  runAsNonRoot: true
  # -- User ID. null lets the platform assign one.
  runAsUser: 10001
  # -- Group ID. null lets the platform assign one.
  runAsGroup: 10001
  # -- Group ID that owns the volume. null lets the platform assign one.
  fsGroup: 10001
  # -- When to change volume ownership. OnRootMismatch avoids a recursive chown on every start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    # -- Seccomp profile.
    type: RuntimeDefault
securityContext:
  # -- Whether a process can gain more privileges than its parent.
  allowPrivilegeEscalation: false
  # -- Mounts the root file system read-only. The node writes only to its volume and /tmp.
  readOnlyRootFilesystem: true
  capabilities:
    # -- Linux capabilities to drop.
    drop:
      - ALL
openshift:
  # -- Omits user and group IDs for OpenShift: auto (if security.openshift.io/v1 is available), force or disabled.
  adaptSecurityContext: auto

serviceAccount:
  # -- Creates a ServiceAccount.
  create: true
  # -- ServiceAccount name. Defaults to the full name.
  name: ""
  # -- ServiceAccount annotations.
  annotations: {}
rbac:
  # -- Creates the Role and RoleBinding of the nodes. docs/operations/kubernetes.md lists the permissions.
  create: true

networkPolicy:
  # -- Creates a NetworkPolicy.
  enabled: false
  # -- NetworkPolicy peers allowed to reach the gateway and console. Empty allows all.
  allowFrom: []
  # -- NetworkPolicy peers allowed to reach the admin port, in addition to the release's own pods. Kubelet probes are
  # unaffected.
  metricsFrom: []
  # -- Additional ingress rules.
  extraIngress: []
  # -- Additional egress rules.
  extraEgress: []
  # -- Kubernetes API server ports allowed for egress.
  apiServerPorts:
    - 443
    - 6443

podDisruptionBudget:
  # -- Creates the PodDisruptionBudgets through which the nodes admit the drain of one host at a time. Disable it
  # on a cluster with one host, whose drain would otherwise wait forever.
  enabled: true
  # -- 0 forbids evictions. Any other value matters only with kubernetes.enabled=false, as the maximum pods evicted at a
  # time: keep it at 1 for a replication factor of 3; 5 replicas and the code 4+2 allow 2.
  maxUnavailable: 1
  # -- Minimum available pods, as an alternative to maxUnavailable.
  minAvailable: null
  # -- Eviction policy for unready pods. Empty allows those that the cluster can spare. AlwaysAllow can lose data if an
  # evicted pod loses its volume.
  unhealthyPodEvictionPolicy: ""

topologySpread:
  # -- Spreads pods across hosts: off, soft or hard. soft prefers a host without another pod of the release. hard
  # can leave a pod Pending if its volume is bound to a host.
  hostname: soft
  # -- Spreads pods across zones: off, soft or hard. hard can leave a pod Pending if its volume is bound to a zone.
  zone: soft
# -- Custom constraints that replace those of topologySpread.
topologySpreadConstraints: []
# -- Affinity of the pods. A preferred anti-affinity by host is added unless topologySpread.hostname is off.
affinity: {}
# -- Node selector of the pods.
nodeSelector: {}
# -- Tolerations of the pods.
tolerations: []
# -- Priority class of the pods.
priorityClassName: ""
# -- Scheduler of the pods.
schedulerName: ""
# -- Runtime class of the pods.
runtimeClassName: ""
# -- DNS configuration of the pods.
dnsConfig: {}
# -- Host aliases of the pods.
hostAliases: []

metrics:
  # -- Adds prometheus.io annotations to the pods.
  annotations: false
  # -- Exports per-peer suspicion level and last contact time. The series count is quadratic in the cluster size.
  perPeer: false
  # -- Names this many buckets of each ranking even without credentials, to anyone who can reach the admin port. With 0,
  # only a scrape with the token of `metrics.tokenSecret` sees names, 20 of each.
  buckets: 0
  # -- Secret with a `token` of at least 32 characters, with which a scrape sees bucket names. A monitor in another
  # namespace needs a copy there. If empty, the monitors send no token, and every alert still fires.
  tokenSecret: ""
  podMonitor:
    # -- Creates a Prometheus Operator PodMonitor.
    enabled: false
    # -- PodMonitor labels.
    labels: {}
    # -- PodMonitor namespace. Defaults to the release namespace.
    namespace: ""
    # -- Scrape interval.
    interval: 15s
    # -- Scrape timeout.
    scrapeTimeout: 10s
    # -- Relabelings.
    relabelings: []
    # -- Metric relabelings.
    metricRelabelings: []
    # -- Maximum samples per scrape.
    sampleLimit: 20000
  serviceMonitor:
    # -- Creates a ServiceMonitor for the headless Service. Mutually exclusive with podMonitor.
    enabled: false
    # -- ServiceMonitor labels.
    labels: {}
    # -- ServiceMonitor namespace. Defaults to the release namespace.
    namespace: ""
    # -- Scrape interval.
    interval: 15s
    # -- Scrape timeout.
    scrapeTimeout: 10s
  prometheusRule:
    # -- Creates a PrometheusRule with the alerts in docs/operations/runbooks.md.
    enabled: false
    # -- PrometheusRule labels.
    labels: {}
    # -- PrometheusRule namespace. Defaults to the release namespace.
    namespace: ""
    # -- Labels added to every alert.
    alertLabels: {}
    # -- Names of alerts to omit.
    disabled: []
    # -- Overrides of `for` and `severity`, keyed by alert name.
    overrides: {}
    # -- URL of a copy of docs/operations/runbooks.md. Each `runbook_url` is `<url>#<entry>`. If empty, alerts link to
    # the chart's repository, if it has one.
    runbookUrl: ""
    # -- Base URL of your own runbooks, one for each alert. Each `runbook_url` is then `<base>/<alert>.md`. Overrides
    # `runbookUrl`.
    runbookBaseUrl: ""
  dashboards:
    # -- Creates a ConfigMap per dashboard for the Grafana sidecar. The dashboards cover all releases, so enable this in
    # only one.
    enabled: false
    # -- Label that the sidecar watches.
    label: grafana_dashboard
    # -- Value of the sidecar label.
    labelValue: "1"
    # -- Grafana folder, set as the grafana_folder annotation if not empty.
    folder: ""
    # -- Additional ConfigMap annotations.
    annotations: {}
    # -- ConfigMap namespace. Defaults to the release namespace.
    namespace: ""

logging:
  # -- Minimum log level.
  level: info
  # -- Log format: json or text.
  format: json

# -- Labels of the pods.
podLabels: {}
# -- Annotations of the pods.
podAnnotations: {}
# -- Environment variables for the node container. They override those of the chart and of `config`.
extraEnv: []
# -- Additional envFrom sources for the node container. They cannot override the chart's variables.
extraEnvFrom: []
# -- Additional pod volumes.
extraVolumes: []
# -- Additional volume mounts for the node container.
extraVolumeMounts: []
# -- Init containers.
initContainers: []
# -- Sidecar containers.
sidecars: []
# -- Additional Kubernetes resources, rendered as templates.
extraObjects: []

tests:
  # -- Includes the `helm test` pods. They share the nodes' scheduling and DNS values, labels and annotations, except
  # pod affinity, anti-affinity and topology spread.
  enabled: true
