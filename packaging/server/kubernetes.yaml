# Three members on Kubernetes. docs/guides/cluster-deployment.md says how to make the secret
# `kimberlite`. docs/guides/installing.md says how to get the image into your registry; name it below.
apiVersion: v1
kind: Service
metadata: { name: kimberlite }
spec:
  clusterIP: None
  # Members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: kimberlite }
  ports:
    - { name: clients, port: 5432 }
    - { name: members, port: 5433 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: kimberlite }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: kimberlite }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kimberlite }
spec:
  serviceName: kimberlite
  replicas: 3
  # A cluster forms only when all its members run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: kimberlite }
  template:
    metadata:
      labels: { app: kimberlite }
    spec:
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: kimberlite }
      containers:
        - name: kimberlite
          image: registry.example.com/kimberlite:VERSION
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          args:
            - --config=/etc/kimberlite/kimberlite.toml
            - --data-dir=/var/lib/kimberlite/data
            - --cluster-address=$(POD).kimberlite:5433
            - --admin-listen=0.0.0.0:9432
            - --admin-exposed
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          ports:
            - { name: admin, containerPort: 9432 }
          # The admin port opens once the server is a member: allow for cluster.form_timeout_ms.
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            timeoutSeconds: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 2
            timeoutSeconds: 6
          volumeMounts:
            - { name: data, mountPath: /var/lib/kimberlite }
            - { name: config, mountPath: /etc/kimberlite, readOnly: true }
      volumes:
        - name: config
          secret: { secretName: kimberlite }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
