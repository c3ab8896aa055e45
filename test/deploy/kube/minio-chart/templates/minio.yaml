apiVersion: v1
kind: Secret
metadata: { name: minio }
stringData: { rootUser: '{{ .Values.user }}', rootPassword: '{{ .Values.password }}' }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: minio }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
---
apiVersion: v1
kind: Service
metadata: { name: minio }
spec:
  selector: { app: minio }
  ports: [{ name: http, port: 9000 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: minio }
spec:
  replicas: 1
  selector: { matchLabels: { app: minio } }
  template:
    metadata: { labels: { app: minio } }
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: minio
          image: '{{ .Values.image }}'
          imagePullPolicy: IfNotPresent
          command: [minio, server, /export, --certs-dir, /tmp/certs]
          env:
            - { name: MINIO_ROOT_USER, valueFrom: { secretKeyRef: { name: minio, key: rootUser } } }
            - { name: MINIO_ROOT_PASSWORD, valueFrom: { secretKeyRef: { name: minio, key: rootPassword } } }
          readinessProbe: { httpGet: { path: /minio/health/cluster, port: 9000 }, periodSeconds: 1 }
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts: [{ name: export, mountPath: /export, subPath: minio }]
      volumes: [{ name: export, persistentVolumeClaim: { claimName: minio } }]
