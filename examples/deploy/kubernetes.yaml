apiVersion: v1
kind: Service
metadata:
  name: distkv
spec:
  clusterIP: None
  # Nodes must resolve each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app: distkv}
  ports:
    - {name: grpc, port: 7400}
    - {name: http, port: 7480}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: distkv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: distkv}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: distkv
spec:
  serviceName: distkv
  replicas: 3
  # No pod becomes ready until all three have started.
  podManagementPolicy: Parallel
  # Gives a restarted node time to catch up before an update stops the next one.
  minReadySeconds: 30
  selector:
    matchLabels: {app: distkv}
  template:
    metadata:
      labels: {app: distkv}
    spec:
      automountServiceAccountToken: false
      # Service links could add variables that start with DISTKV_.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: distkv}
      containers:
        - name: distkv
          image: registry.example.com/distkv:latest # replace with your build of the Dockerfile
          args:
            - serve
            - --bootstrap-expect=3
            - --advertise=$(POD_NAME).$(DOMAIN):7400
            - --join=distkv-0.$(DOMAIN):7400,distkv-1.$(DOMAIN):7400,distkv-2.$(DOMAIN):7400
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: DOMAIN, value: "distkv.$(NAMESPACE).svc"}
            - {name: DISTKV_LISTEN, value: "0.0.0.0:7400"}
            - {name: DISTKV_HTTP_LISTEN, value: "0.0.0.0:7480"}
            - {name: DISTKV_DATA_DIR, value: /var/lib/distkv/data}
            - {name: DISTKV_TLS_DIR, value: /etc/distkv/tls}
            # Pods that give up waiting restart with a growing delay, and might never all run at once.
            - {name: DISTKV_START_TIMEOUT, value: "86400"}
            - {name: DISTKV_LOG_FORMAT, value: json}
            # For `kubectl exec distkv-0 -- distkv health`. The certificate has this name, and not 127.0.0.1.
            - {name: DISTKV_ENDPOINTS, value: "$(POD_NAME).$(DOMAIN):7400"}
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: http, containerPort: 7480}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # /readyz would fail on every pod as soon as one partition has no quorum.
            httpGet: {path: /servez, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/distkv}
            # Without subPath, so that renewed certificates reach the running pod.
            - {name: tls, mountPath: /etc/distkv/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: distkv-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
