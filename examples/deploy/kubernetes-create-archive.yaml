# Creates the archive of kubernetes-embedded.yaml. Run it once, with `kubectl create`, when the service is new.
# Keep it out of your deploys and init containers: it would turn a wrong or empty volume into an empty service.
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-create-archive
spec:
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: create
          image: registry.example.com/shop:latest # replace with your service
          command: [distkv, archive, create, /var/backups/distkv/archive, "--cluster-name=shop.$(NAMESPACE)"]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: archive, mountPath: /var/backups/distkv}
      volumes:
        - name: archive
          persistentVolumeClaim: {claimName: shop-archive}
