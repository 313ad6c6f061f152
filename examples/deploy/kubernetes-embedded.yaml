# The pods become ready only once the archive exists: see kubernetes-create-archive.yaml and docs/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  selector: {app: shop}
  ports:
    - {name: web, port: 8000}
---
apiVersion: v1
kind: Service
metadata:
  name: shop-peers
spec:
  clusterIP: None
  # Nodes must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports:
    - {name: grpc, port: 7400}
    - {name: http, port: 7480}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: shop}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: shop-archive
  # Selects it for the Job that creates the archive, before the pods exist.
  labels: {component: archive}
spec:
  # User 10001 must be able to write the volume: fsGroup does not apply to most that are ReadWriteMany.
  # With a bucket, set archive=s3://BUCKET/PREFIX and remove this claim.
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 3
  # The time for an old pod to begin its drain. From then on, the next pod's readiness probe paces the rollout.
  minReadySeconds: 2
  strategy:
    type: RollingUpdate
    # An old pod stops only when a new one can take its data.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      # The hook (drain_timeout, 25 s), then --graceful-timeout (30 s), and 5 s more.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # Without this, a drain that leaves two machines puts two replicas on one, and its crash loses the quorum.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: shop}
          # Counts each revision apart, so that the pods are still spread when the old ones are gone.
          matchLabelKeys: [pod-template-hash]
      containers:
        - name: shop
          image: registry.example.com/shop:latest # replace with your service
          command:
            - gunicorn
            - --bind=0.0.0.0:8000
            - --workers=4
            - --preload # connects before the workers start, because gunicorn would kill one that waits 30 s for its peers
            - --graceful-timeout=30 # above drain_timeout, because without --preload a worker may have to drain
            - --no-control-socket # the home directory is read-only
            - shop:app
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            # cluster_name keeps out the pods of other services and namespaces. zone spreads replicas over machines.
            - name: STORE_URL
              value: "distkv:///var/lib/distkv/data?cluster_name=shop.$(NAMESPACE)&zone=$(NODE_NAME)\
                &peers=shop-peers.$(NAMESPACE).svc:7400&drain_timeout=25s\
                &secret_file=/run/secrets/shop&archive=/var/backups/distkv/archive"
          ports:
            - {name: web, containerPort: 8000}
            - {name: grpc, containerPort: 7400}
            - {name: http, containerPort: 7480}
          startupProbe:
            # /servez may pass while the application is still loading.
            httpGet: {path: /started, port: web}
            periodSeconds: 2
            # It never gives up: pods that are killed while they wait for each other might never all run at once.
            failureThreshold: 2147483647
          livenessProbe:
            # Not tcpSocket: the kernel accepts connections for a frozen process too.
            # The port closes briefly when the node starts again in its process, so only a minute of failures counts.
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /servez, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            # Moves the data away while the service still runs. A sidecar proxy must outlive this hook.
            # It lasts at least 5 s, because requests still arrive for a moment after a pod is deleted.
            preStop:
              exec:
                command: [sh, -c, "distkv drain /var/lib/distkv/data & sleep 5; wait $!"]
          resources:
            requests: {cpu: "1", memory: 2Gi, ephemeral-storage: 5Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/distkv}
            - {name: archive, mountPath: /var/backups/distkv}
            # A directory with one file. Kubernetes would not update a file that is mounted with subPath.
            - {name: secret, mountPath: /run/secrets/shop, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        # No sizeLimit: the pods that store data would exceed it, and be evicted, at the same time.
        - name: data
          emptyDir: {}
        - name: archive
          persistentVolumeClaim: {claimName: shop-archive}
        - name: secret
          secret: {secretName: shop-secret, defaultMode: 0440}
        - name: tmp
          emptyDir: {medium: Memory}
