# Zero values give a ring of three with encrypted, authenticated peers, a volume for each node and a disruption budget.
# Each key's comment is its documentation: the table in README.md is made of them.

global:
  # -- Registry before image.registry, for mirrors and air-gapped installs.
  imageRegistry: ""
  # -- Pull secrets added to imagePullSecrets.
  imagePullSecrets: []

# -- Replaces the chart's name in the names of objects.
nameOverride: ""
# -- Replaces release and chart name in the names of objects; cut at 52 characters.
fullnameOverride: ""
# -- Labels on every object.
commonLabels: {}
# -- Annotations on every object.
commonAnnotations: {}

image:
  # -- Registry of the image. Empty: the image that was built from the Dockerfile and loaded into the cluster.
  registry: ""
  # -- Repository of the image.
  repository: dht
  # -- Tag; the chart's appVersion when empty.
  tag: ""
  # -- Digest (sha256:...); wins over the tag.
  digest: ""
  # -- When the image is pulled. IfNotPresent asks no registry for an image that is there.
  pullPolicy: IfNotPresent
# -- Pull secrets of the pods.
imagePullSecrets: []

# -- Nodes of the ring. null leaves the number to `kubectl scale`.
replicaCount: 3

cluster:
  # -- Secret with the key `secret` (32 bytes or more), to which the nodes add `clusterId` and `tokens`. Empty: the chart makes
  # `<fullname>-cluster` and the first pod fills it.
  existingSecret: ""
  # -- Copies kept of each object. With fewer nodes there are as many copies as nodes.
  replicationFactor: 3
  # -- Positions of each node on the ring.
  tokens: 16
  # -- Positions tried for each token, of which the best balanced is kept.
  candidates: 8
  # -- Nodes that found the ring together. Used only with kubernetes.enabled=false; otherwise it is min(3, replicas).
  bootstrapExpect: 3
  # -- How many of the first pods' names are given to each node as seeds.
  seedCount: 3
  # -- DNS domain of the Kubernetes cluster.
  domain: cluster.local

membership:
  # -- Seconds that a member is down until it is taken out and its data copied again from the others; 0: never.
  outAfterSeconds: 600
  # -- Seconds that a member is down, and its ordinal beyond the replicas, until it is removed.
  reapAfterSeconds: 600

shutdown:
  # -- What SIGTERM means. auto: leave when the StatefulSet says that this ordinal is no longer wanted, restart otherwise.
  # never: always restart. always: always leave.
  leavePolicy: auto
  # -- Seconds from SIGTERM until no new connection is taken: the time in which load balancers hear of it.
  drainDelaySeconds: 10
  # -- Seconds that requests under way get to end.
  httpDrainSeconds: 30
  # -- Seconds reserved for flushing at the end.
  flushSeconds: 15
# -- Upper bound of a shutdown. Only a pod that leaves uses more than a minute: it hands all its data over first.
terminationGracePeriodSeconds: 3600

kubernetes:
  # -- Lets the nodes read their own StatefulSet and the cluster's Secret: scaling down by itself, founding without a
  # secret given. false: no API access at all; needs cluster.existingSecret, and SIGTERM is a restart unless shutdown.leavePolicy is always.
  enabled: true

# -- More settings of the node, as environment variables: { DHT_LOG_LEVEL: debug }.
config: {}

gateway:
  # -- Port of the gateway in the pod.
  port: 8080
  # -- Object requests served by a node at a time; further ones are answered 503 with Retry-After.
  maxConcurrentRequests: 512
  # -- More names by which clients without a token may call the nodes, for instance that of a load balancer, and sites whose
  # pages may use them. Services, gateway.ingress.hosts and gateway.httpRoute.hostnames are known.
  allowedHosts: []
  # -- IP addresses or CIDR ranges of the ingress controller or load balancer. Their X-Forwarded-For and X-Forwarded-Proto
  # headers give the client address and scheme for bucket policies, sign-in throttling and the audit log.
  trustedProxies: []
  # -- Writes a JSON line to standard output for every write, denied request, console sign-in and lifecycle deletion.
  auditLog: false
  # -- Also writes permitted reads and listings to the audit log.
  auditReads: false
  # -- Buckets that are made where they are not there yet.
  buckets: []
  # -- Name below which each bucket is a host of its own, as photos.s3.example.org is of s3.example.org.
  s3Domain: ""
  service:
    # -- Type of the client Service.
    type: ClusterIP
    # -- Port of the client Service.
    port: 80
    # -- Node port, for types that have one.
    nodePort: null
    # -- Annotations of the client Service.
    annotations: {}
    # -- Load balancer class.
    loadBalancerClass: ""
    # -- External traffic policy.
    externalTrafficPolicy: ""
    # -- Traffic distribution, for instance PreferClose.
    trafficDistribution: ""
    # -- IP family policy.
    ipFamilyPolicy: ""
    # -- Session affinity.
    sessionAffinity: ""
  ingress:
    # -- Makes an Ingress.
    enabled: false
    # -- Its class.
    className: ""
    # -- Its annotations. Objects have any size, so lift the controller's limits, for instance
    # nginx.ingress.kubernetes.io/proxy-body-size: "0" and nginx.ingress.kubernetes.io/proxy-request-buffering: "off".
    annotations: {}
    # -- Its hosts.
    hosts: []
    # -- Its TLS section.
    tls: []
  httpRoute:
    # -- Makes an HTTPRoute of the Gateway API.
    enabled: false
    # -- Its annotations.
    annotations: {}
    # -- Gateways it attaches to.
    parentRefs: []
    # -- Its host names.
    hostnames: []
  auth:
    # -- Lets everybody who reaches the gateway read and write. Otherwise requests, but for health and metrics, need a token: the first node makes one.
    anonymous: false
    # -- Secret with tokens of your own: its key `tokens` has one `name:token` a line.
    existingSecret: ""
    # -- Secret with first users and their access keys, in its entry `users.json` (docs/reference/s3.md): made where they are not there yet.
    usersSecret: ""
  tls:
    # -- Secret of type kubernetes.io/tls; the gateway then speaks HTTPS.
    existingSecret: ""

console:
  # -- Port of the console in the pod and of the client Service: files, people and the ring in the browser.
  port: 9080
  # -- Where clients reach the gateway, such as https://files.example.org: for the links to files that the console makes.
  publicUrl: ""
  ingress:
    # -- Makes an Ingress for the console.
    enabled: false
    # -- Its class.
    className: ""
    # -- Its annotations. Files are uploaded through it in parts of 16 MiB or more, so lift the controller's limits as for gateway.ingress.
    annotations: {}
    # -- Its hosts; not those of the gateway, or files and console would share an origin.
    hosts: []
    # -- Its TLS section.
    tls: []

peer:
  # -- Port for the other nodes. It is part of a node's name: don't change it in a running ring.
  port: 7400

admin:
  # -- Port for health, metrics and control.
  port: 9464

persistence:
  # -- A volume for each node. false: an emptyDir, whose data goes with the pod.
  enabled: true
  # -- Size of each volume.
  size: 10Gi
  # -- Storage class; null takes the cluster's default.
  storageClassName: null
  # -- Access modes; ReadWriteOncePod is safer where the driver knows it.
  accessModes:
    - ReadWriteOnce
  # -- Annotations of the claims.
  annotations: {}
  # -- Selector of the claims.
  selector: {}
  # -- Data source of the claims.
  dataSource: {}
  retentionPolicy:
    # -- Retain or Delete a volume on scale-down. Delete does not wait for the handoff, and scaling to zero deletes all data.
    whenScaled: Retain
    # -- Retain or Delete the volumes on uninstall. The cluster Secret is kept either way.
    whenDeleted: Retain

# -- Only Parallel: with OrderedReady the second pod waits for the first, and the first for the second.
podManagementPolicy: Parallel
updateStrategy:
  # -- RollingUpdate or OnDelete.
  type: RollingUpdate
  # -- Pods with a lower ordinal are not updated.
  partition: 0
# -- Seconds that a pod has to stay ready before the next one is updated.
minReadySeconds: 10
# -- Revisions kept of the StatefulSet.
revisionHistoryLimit: 3

probes:
  # -- Port that only says yes or no, so that nothing else keeps a probe waiting.
  port: 9465
  startup:
    # -- Makes a startup probe. It must outlast the replay of the log.
    enabled: true
    # -- Seconds between two probes.
    periodSeconds: 5
    # -- Seconds until a probe counts as failed.
    timeoutSeconds: 5
    # -- Failures until the pod is restarted.
    failureThreshold: 120
  liveness:
    # -- Makes a liveness probe. It says only that the event loop turns.
    enabled: true
    # -- Seconds between two probes.
    periodSeconds: 10
    # -- Seconds until a probe counts as failed.
    timeoutSeconds: 5
    # -- Failures until the pod is restarted.
    failureThreshold: 6
  readiness:
    # -- Makes a readiness probe: whether this node can take requests.
    enabled: true
    # -- Seconds between two probes.
    periodSeconds: 5
    # -- Seconds until a probe counts as failed.
    timeoutSeconds: 5
    # -- Failures until the pod gets no more requests.
    failureThreshold: 3

# -- Resources of a node. No CPU limit: throttling freezes the event loop, and a healthy member looks dead.
resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 1Gi
# -- Part of the memory limit that the JavaScript heap may take, in percent.
heapPercent: 50

podSecurityContext:
  # -- Refuses to run as root.
  runAsNonRoot: true
  # -- User of the process; null lets the platform choose.
  runAsUser: 10001
  # -- Group of the process; null lets the platform choose.
  runAsGroup: 10001
  # -- Group of the volume; null lets the platform choose.
  fsGroup: 10001
  # -- Changes the owner of the volume's files only when its root says so.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    # -- Seccomp profile.
    type: RuntimeDefault
securityContext:
  # -- No process gets more rights than its parent.
  allowPrivilegeEscalation: false
  # -- Nothing is written but to the volume and /tmp.
  readOnlyRootFilesystem: true
  capabilities:
    # -- Capabilities taken away.
    drop:
      - ALL
openshift:
  # -- auto: leave user and group ids out where security.openshift.io/v1 exists. force, disabled.
  adaptSecurityContext: auto

serviceAccount:
  # -- Makes a service account.
  create: true
  # -- Its name; the full name when empty.
  name: ""
  # -- Its annotations.
  annotations: {}
rbac:
  # -- Makes the Role: read the own StatefulSet, read and fill the cluster's Secret, nothing else.
  create: true

networkPolicy:
  # -- Makes a NetworkPolicy.
  enabled: false
  # -- Peers (of NetworkPolicy) that may reach the gateway; empty: all.
  allowFrom: []
  # -- Peers that may reach the admin port; empty: none but the nodes themselves. Probes always pass.
  metricsFrom: []
  # -- More ingress rules.
  extraIngress: []
  # -- More egress rules.
  extraEgress: []
  # -- Ports of the API server.
  apiServerPorts:
    - 443
    - 6443

podDisruptionBudget:
  # -- Makes a disruption budget when there is more than one replica.
  enabled: true
  # -- Pods that may be away by a drain at a time. With three copies one is the safe number.
  maxUnavailable: 1
  # -- Instead of maxUnavailable.
  minAvailable: null
  # -- Eviction of pods that aren't ready; the cluster's default when empty.
  unhealthyPodEvictionPolicy: ""

topologySpread:
  # -- Over hosts. off, soft or hard.
  hostname: soft
  # -- Over zones. off, soft or hard.
  zone: soft
# -- Raw constraints in place of topologySpread.
topologySpreadConstraints: []
# -- Affinity of the pods.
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
  # -- Each pod also shows how much it suspects each other one, and when it last heard from it: n times n series of each.
  perPeer: false
  podMonitor:
    # -- Makes a PodMonitor (Prometheus operator).
    enabled: false
    # -- Its labels.
    labels: {}
    # -- Its namespace; the release's when empty.
    namespace: ""
    # -- Scrape interval.
    interval: 15s
    # -- Scrape time-out.
    scrapeTimeout: 10s
    # -- Relabelings.
    relabelings: []
    # -- Metric relabelings.
    metricRelabelings: []
    # -- Samples of a scrape at most.
    sampleLimit: 20000
  serviceMonitor:
    # -- Makes a ServiceMonitor instead, over the headless Service.
    enabled: false
    # -- Its labels.
    labels: {}
    # -- Its namespace; the release's when empty.
    namespace: ""
    # -- Scrape interval.
    interval: 15s
    # -- Scrape time-out.
    scrapeTimeout: 10s
  prometheusRule:
    # -- Makes a PrometheusRule (Prometheus operator) with the alerts of docs/operations/alerts.md.
    enabled: false
    # -- Its labels.
    labels: {}
    # -- Its namespace; the release's when empty.
    namespace: ""
    # -- More labels of each alert.
    alertLabels: {}
    # -- Alerts to leave out.
    disabled: []
    # -- Other values of `for` and `severity`, by alert.
    overrides: {}
    # -- Where the runbooks are: `runbook_url` is this, the name of the alert, and `.md`.
    runbookBaseUrl: https://github.com/dht/dht/blob/main/docs/runbooks
  dashboards:
    # -- Makes a ConfigMap of each Grafana dashboard, for the sidecar of Grafana's chart. They show every release: one of them is enough.
    enabled: false
    # -- The label that the sidecar looks for.
    label: grafana_dashboard
    # -- Its value.
    labelValue: "1"
    # -- The folder in Grafana, as annotation grafana_folder; none when empty.
    folder: ""
    # -- More annotations.
    annotations: {}
    # -- Their namespace; the release's when empty.
    namespace: ""

canary:
  # -- Runs the durability canary: a client that stores, reads back and verifies objects all the time and publishes what is
  # lost, stale, corrupt or resurrected. metrics.podMonitor scrapes it as job <fullname>-canary.
  enabled: false
  # -- Gateways that it uses in turn; the client Service when empty.
  urls: []
  # -- The API that it checks: s3, v1, or auto (S3; falls back to /v1 with a warning if the bucket cannot be set up).
  api: auto
  # -- Its versioned S3 bucket, created if missing.
  bucket: dht-canary
  # -- Objects in its set.
  objects: 64
  # -- Turns per second; two of five are writes or version audits, the rest are reads.
  rate: 5
  # -- Maximum object size in bytes. Over S3, one object is sometimes 5 MiB larger, to have two parts.
  sizeMaxBytes: 262144
  # -- Seconds until an outcome counts as unknown.
  timeoutSeconds: 10
  # -- What the names of its objects begin with.
  prefix: canary/
  tokenSecret:
    # -- Secret with a token of its own; empty: it uses the gateway's first one.
    name: ""
    # -- The entry with the credential: NAME:TOKEN or KEY:SECRET. A bare token works too, but cannot sign requests.
    key: token
  # -- Secret whose entry `ca.crt` is the authority of the gateway's certificate, when the system doesn't know it.
  caSecret: ""
  # -- Port of its metrics.
  port: 9465
  # -- Its resources.
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi
  # -- Its node selector.
  nodeSelector: {}
  # -- Its tolerations.
  tolerations: []
  # -- More egress rules of its NetworkPolicy, for canary.urls elsewhere.
  extraEgress: []

logging:
  # -- The least level that is logged.
  level: info
  # -- json or text.
  format: json

# -- Labels of the pods.
podLabels: {}
# -- Annotations of the pods.
podAnnotations: {}
# -- More environment variables of the container.
extraEnv: []
# -- More sources of environment variables.
extraEnvFrom: []
# -- More volumes.
extraVolumes: []
# -- More mounts of the container.
extraVolumeMounts: []
# -- Containers that run before.
initContainers: []
# -- Containers beside the node.
sidecars: []
# -- More objects, as templates.
extraObjects: []

tests:
  # -- Makes the pods of `helm test`.
  enabled: true
