# Restores the backup of kubernetes.yaml into the empty volume of the first member, while the members
# wait for a database. docs/guides/cluster-deployment.md has the steps. Set the image and the bucket
# below.
apiVersion: batch/v1
kind: Job
metadata: { name: kimberlite-restore }
spec:
  template:
    spec:
      # An interrupted restore resumes.
      restartPolicy: OnFailure
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      # Only pods on one node can share a ReadWriteOnce volume.
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { statefulset.kubernetes.io/pod-name: kimberlite-0 }
      containers:
        - name: restore
          image: registry.example.com/kimberlite:VERSION
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [kimberlite, restore]
          args:
            - s3://BUCKET/kimberlite
            - /var/lib/kimberlite/data
            - --key-file=/etc/kimberlite/backup.keys
            - --data-key-file=/etc/kimberlite/data.keys
          envFrom:
            - secretRef: { name: kimberlite-bucket }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kimberlite }
            - { name: keys, mountPath: /etc/kimberlite, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-kimberlite-0 }
        - name: keys
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: kimberlite-backup }
              - secret: { name: kimberlite-keys }
