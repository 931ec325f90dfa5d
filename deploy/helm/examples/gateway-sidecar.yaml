# An application with `dkv gateway` as its sidecar, for the release "dkv" in the namespace "default", without TLS.
# The application connects to localhost:6379. The sidecar starts before it and stops after it; that needs Kubernetes 1.29.
# With tls.enabled, also mount the release's certificate, and copy the variables DKV_TLS_* and DKV_ZOOKEEPER* of a node's pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 2
  selector:
    matchLabels: { app: app }
  template:
    metadata:
      labels:
        app: app
        # This opens the peer port and ZooKeeper to the pod. The value is the release's name.
        dkv/gateway: dkv
    spec:
      # The variables of a Service named dkv would look like directives.
      enableServiceLinks: false
      securityContext: { fsGroup: 999 }
      initContainers:
        - name: gateway
          restartPolicy: Always
          image: dkv:local
          args: [gateway]
          env:
            - name: DKV_ZOOKEEPER
              value: dkv-zookeeper-0.dkv-zookeeper.default.svc:2181,dkv-zookeeper-1.dkv-zookeeper.default.svc:2181,dkv-zookeeper-2.dkv-zookeeper.default.svc:2181/dkv/default/dkv
            - { name: DKV_ZOOKEEPER_AUTH_FILE, value: /run/secrets/dkv/zookeeper-auth }
            - { name: DKV_CLUSTER_SECRET_FILE, value: /run/secrets/dkv/cluster-secret }
            - { name: DKV_REQUIREPASS_FILE, value: /run/secrets/dkv/password }
            # For the probes. The port for clients stays on localhost.
            - { name: DKV_HTTP_BIND, value: "* -::*" }
            - { name: DKV_HTTP_PORT, value: "8079" }
          startupProbe:
            httpGet: { path: /readyz, port: 8079 }
            periodSeconds: 1
            failureThreshold: 600
          livenessProbe:
            httpGet: { path: /livez, port: 8079 }
          resources:
            requests: { cpu: 50m, memory: 150Mi }
            limits: { memory: 512Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: dkv, mountPath: /run/secrets/dkv, readOnly: true }
            - { name: slow-clients, mountPath: /data }
      containers:
        - name: app
          image: registry.example/app
      volumes:
        - { name: dkv, secret: { secretName: dkv, defaultMode: 0440 } }
        - { name: slow-clients, emptyDir: {} }
