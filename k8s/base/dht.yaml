---
# Source: dht/templates/poddisruptionbudget.yaml
# The nodes move pods between these budgets with the label dht/eviction, so the budgets themselves never change.
# Kubernetes counts the pods that a budget does not select as unavailable, so a single labeled pod closes this one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
    matchExpressions:
      - key: dht/eviction
        operator: NotIn
        values: [blocked, allowed]
---
# Source: dht/templates/poddisruptionbudget.yaml
# Two budgets share the blocked pods. Neither can select enough pods to permit an eviction. A single one would have to
# allow no unavailable pod, which AKS and common admission policies reject.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dht-blocked-first
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
spec:
  # Rounds up to the first pod, even during a scale-down to one pod. A count would be unmet while no pod is selected.
  minAvailable: 1%
  selector:
    matchLabels:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
      dht/eviction: blocked
    matchExpressions:
      - key: statefulset.kubernetes.io/pod-name
        operator: In
        values: [dht-0]
---
# Source: dht/templates/poddisruptionbudget.yaml
# Two budgets share the blocked pods. Neither can select enough pods to permit an eviction. A single one would have to
# allow no unavailable pod, which AKS and common admission policies reject.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dht-blocked
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
      dht/eviction: blocked
    matchExpressions:
      - key: statefulset.kubernetes.io/pod-name
        operator: NotIn
        values: [dht-0]

---
# Source: dht/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false

---
# Source: dht/templates/secret-cluster.yaml
# Rendered empty and filled by the first pod, so renders are reproducible and upgrades leave the data alone.
# Like the volumes, it outlives the release: encrypted objects and access keys cannot be read without it.
apiVersion: v1
kind: Secret
metadata:
  name: dht-cluster
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
type: Opaque

---
# Source: dht/templates/configmap-declaration.yaml
# The nodes reload this file. It is rendered even if empty, so that removing the last user takes effect.
apiVersion: v1
kind: ConfigMap
data:
  declaration.json: |
    {
      "empty": true,
      "revision": 1
    }
# After the data, because a tool that trims the document would otherwise change the file's checksum.
metadata:
  name: dht-declaration
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm

---
# Source: dht/templates/role.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
rules:
  # Nodes read the desired replica count with get. They never list or watch StatefulSets.
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    resourceNames: ["dht"]
    verbs: ["get"]
  # The cluster secret, root key and cluster ID, written by the nodes.
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames: ["dht-cluster"]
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
      - dht-0
      - dht-1
      - dht-2
      - dht-3
      - dht-4
      - dht-5
      - dht-6
      - dht-7
      - dht-8
      - dht-9
      - dht-10
      - dht-11
      - dht-12
      - dht-13
      - dht-14
      - dht-15
    verbs: ["patch", "delete"]
  # A pod that a drain has moved beside another replica evicts itself, so that it is scheduled again.
  - apiGroups: [""]
    resources: ["pods/eviction"]
    resourceNames:
      - dht-0
      - dht-1
      - dht-2
      - dht-3
      - dht-4
      - dht-5
      - dht-6
      - dht-7
      - dht-8
      - dht-9
      - dht-10
      - dht-11
      - dht-12
      - dht-13
      - dht-14
      - dht-15
    verbs: ["create"]
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    resourceNames: ["dht-blocked"]
    verbs: ["get"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create"]

---
# Source: dht/templates/rolebinding.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: dht
subjects:
  - kind: ServiceAccount
    name: dht
    namespace: dht

---
# Source: dht/templates/service-console.yaml
apiVersion: v1
kind: Service
metadata:
  name: dht-console
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: console
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/component: node
  ports:
    - name: console
      port: 9080
      targetPort: console
      appProtocol: http

---
# Source: dht/templates/service-headless.yaml
apiVersion: v1
kind: Service
metadata:
  name: dht-headless
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: peer
spec:
  clusterIP: None
  # Peers must be resolvable before they are ready and while they drain.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/component: node
  ports:
    - name: peer
      port: 7400
      targetPort: peer
      appProtocol: tcp
    - name: admin
      port: 9464
      targetPort: admin
      appProtocol: http

---
# Source: dht/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: gateway
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/component: node
  ports:
    - name: http
      port: 80
      targetPort: http
      appProtocol: http
    - name: console
      port: 9080
      targetPort: console
      appProtocol: http

---
# Source: dht/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: node
  annotations:
    dht/declaration-checksum: d1a01a568f0e3591ff470eb0524c6556aca12aa02cac71277fb2ed1d6a463d03
spec:
  replicas: 3
  serviceName: dht-headless
  podManagementPolicy: Parallel
  revisionHistoryLimit: 3
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dht
        app.kubernetes.io/instance: dht
        app.kubernetes.io/component: node
      annotations:
        kubectl.kubernetes.io/default-container: dht
    spec:
      serviceAccountName: dht
      automountServiceAccountToken: true
      # A Service named dht would inject DHT_PORT=tcp://... and override the node's setting.
      enableServiceLinks: false
      # Keeps the node from being PID 1, for which the kernel drops SIGTERM until a handler is installed. Otherwise, a
      # pod deleted during startup would run until its grace period expires.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 43200
      
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: node
                  app.kubernetes.io/instance: dht
                  app.kubernetes.io/name: dht
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: dht
              app.kubernetes.io/instance: dht
              app.kubernetes.io/component: node
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: dht
              app.kubernetes.io/instance: dht
              app.kubernetes.io/component: node
      containers:
        - name: dht
          image: dht:0.8.0
          imagePullPolicy: IfNotPresent
          # Run Node.js directly, because a shell or npm wrapper would swallow SIGTERM.
          command: ["node", "/opt/dht/bin/dht.js", "node"]
          # Kills a hung node. The kubelet stops probing a terminating pod, and would wait for the whole grace period.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    timeout 20 bash -c 'exec 3<>/dev/tcp/localhost/9465 && printf "GET /livez HTTP/1.0\r\n\r\n" >&3 && cat <&3'
                    [ $? != 124 ] || grep -lszx /opt/dht/bin/dht.js /proc/[0-9]*/cmdline | while IFS=/ read -r _ _ pid _; do kill -9 "$pid"; done
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: HELM_RELEASE
              value: "dht"
            - name: DHT_HOST
              value: "$(POD_NAME)"
            - name: DHT_PORT
              value: "7400"
            - name: DHT_ADVERTISE
              value: "$(POD_NAME).dht-headless.dht.svc.cluster.local.:7400"
            - name: DHT_JOIN
              value: "dht-0.dht-headless.dht.svc.cluster.local.:7400,dht-1.dht-headless.dht.svc.cluster.local.:7400,dht-2.dht-headless.dht.svc.cluster.local.:7400"
            - name: DHT_BOOTSTRAP_EXPECT
              value: "3"
            - name: DHT_LISTEN
              value: "::"
            - name: DHT_HTTP_LISTEN
              value: "::"
            - name: DHT_HTTP_PORT
              value: "8080"
            - name: DHT_CONSOLE_PORT
              value: "9080"
            - name: DHT_HTTP_REQUESTS_MAX
              value: "512"
            - name: DHT_ALLOWED_HOSTS
              value: "dht,dht-console,dht-headless,*.dht-headless,dht.dht,dht-console.dht,dht-headless.dht,*.dht-headless.dht,dht.dht.svc,dht-console.dht.svc,dht-headless.dht.svc,*.dht-headless.dht.svc,dht.dht.svc.cluster.local,dht-console.dht.svc.cluster.local,dht-headless.dht.svc.cluster.local,*.dht-headless.dht.svc.cluster.local"
            - name: DHT_DECLARATION_FILE
              value: "/etc/dht/declaration/declaration.json"
            - name: DHT_CORS_ORIGINS
              value: "none"
            - name: DHT_ADMIN_LISTEN
              value: "::"
            - name: DHT_ADMIN_PORT
              value: "9464"
            - name: DHT_PROBE_PORT
              value: "9465"
            - name: DHT_DATA_DIR
              value: "/var/lib/dht"
            - name: DHT_REPLICAS
              value: "3"
            - name: DHT_TOKENS
              value: "16"
            - name: DHT_CANDIDATES
              value: "8"
            - name: DHT_OUT_AFTER
              value: "600"
            - name: DHT_MACHINE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: DHT_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: DHT_KUBERNETES_NAMESPACE
              value: "$(POD_NAMESPACE)"
            - name: DHT_KUBERNETES_STATEFUL_SET
              value: "dht"
            - name: DHT_KUBERNETES_SECRET
              value: "dht-cluster"
            - name: DHT_KUBERNETES_SECRET_DIR
              value: "/etc/dht/cluster"
            - name: DHT_LEAVE_POLICY
              value: "auto"
            - name: DHT_REAP_AFTER
              value: "600"
            - name: DHT_CLUSTER_SECRET_FILE
              value: "/etc/dht/cluster/secret"
            - name: DHT_DRAIN_DELAY
              value: "10"
            - name: DHT_HTTP_DRAIN
              value: "30"
            - name: DHT_TOKEN_FILE
              value: "/etc/dht/cluster/rootKey"
            - name: DHT_METRICS_PER_PEER
              value: "false"
            - name: DHT_METRICS_BUCKETS
              value: "0"
            - name: DHT_LOG_LEVEL
              value: "info"
            - name: DHT_LOG_FORMAT
              value: "json"
            - name: NODE_OPTIONS
              value: "--max-old-space-size-percentage=50"
          ports:
            - name: peer
              containerPort: 7400
            - name: http
              containerPort: 8080
            - name: console
              containerPort: 9080
            - name: admin
              containerPort: 9464
            - name: probes
              containerPort: 9465
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
            # A hung process ignores SIGTERM, and would otherwise be kept for the pod's whole grace period.
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            failureThreshold: 3
            periodSeconds: 5
            timeoutSeconds: 5
          startupProbe:
            httpGet:
              path: /startupz
              port: probes
            failureThreshold: 120
            periodSeconds: 5
            timeoutSeconds: 5
            # A hung process ignores SIGTERM, and would otherwise be kept for the pod's whole grace period.
            terminationGracePeriodSeconds: 30
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - name: data
              mountPath: /var/lib/dht
            - name: tmp
              mountPath: /tmp
            - name: cluster
              mountPath: /etc/dht/cluster
              readOnly: true
            - name: declaration
              mountPath: /etc/dht/declaration
              readOnly: true
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        - name: cluster
          secret:
            secretName: dht-cluster
        # Optional, like its Secrets, so that a missing one cannot keep the nodes from starting.
        - name: declaration
          configMap:
            name: dht-declaration
            optional: true
  volumeClaimTemplates:
    # The API server adds the type, whose absence Argo CD reports as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: dht
          app.kubernetes.io/instance: dht
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 10Gi
