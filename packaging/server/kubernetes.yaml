# Three members and a continuous backup. docs/guides/cluster-deployment.md explains the secrets, and
# docs/guides/installing.md how to push the image to your registry. Set the image and the bucket below.
#
# The members wait until you create the database, once. Never put this command in a Job or an init
# container, which would replace lost volumes with an empty database:
#
#   kubectl exec kimberlite-0 -- kimberlite-server init --config=/etc/kimberlite/kimberlite.toml \
#     --data-dir=/var/lib/kimberlite/data --cluster-address=kimberlite-0.kimberlite:5433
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
kind: Deployment
metadata: { name: kimberlite-backup }
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app: kimberlite-backup }
  template:
    metadata:
      labels: { app: kimberlite-backup }
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: backup
          image: registry.example.com/kimberlite:VERSION
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [kimberlite, backup]
          args:
            - s3://BUCKET/kimberlite
            - --follow
            - --renew=30d
            - --address=tls://kimberlite-0.kimberlite:5432
            - --address=tls://kimberlite-1.kimberlite:5432
            - --address=tls://kimberlite-2.kimberlite:5432
            - --tls-ca=/etc/kimberlite/ca.pem
            - --token-file=/etc/kimberlite/backup.token
            - --key-file=/etc/kimberlite/backup.keys
          envFrom:
            - secretRef: { name: kimberlite-bucket }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          volumeMounts:
            - { name: config, mountPath: /etc/kimberlite, readOnly: true }
      volumes:
        - name: config
          secret: { secretName: kimberlite-backup, defaultMode: 0440 }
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
      # With three zones, losing one leaves a majority. Remove this if the nodes have no zone label.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: kimberlite }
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
          # For the default [limits], [cache] and [query], and the page cache. There is no CPU limit,
          # because throttling delays heartbeats.
          resources:
            requests: { cpu: 2, memory: 4Gi }
            limits: { memory: 4Gi }
          ports:
            - { name: admin, containerPort: 9432 }
          # /healthz succeeds during a recovery of any length, so there is no startup probe.
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            timeoutSeconds: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 2
            timeoutSeconds: 6
          volumeMounts:
            - { name: data, mountPath: /var/lib/kimberlite }
            # Do not use subPath: such mounts never receive a rotated secret.
            - { name: config, mountPath: /etc/kimberlite, readOnly: true }
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: kimberlite }
              - secret: { name: kimberlite-keys }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
