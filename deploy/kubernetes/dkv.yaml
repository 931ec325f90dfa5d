# A cluster of dkv: one replica set of three nodes, for Kubernetes 1.34 or newer. docs/kubernetes.md tells how to start and upgrade it.

# Gives each pod a name of its own: dkv-0.dkv-nodes.
apiVersion: v1
kind: Service
metadata:
  name: dkv-nodes
  labels: { app: dkv }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: dkv }
  ports:
    - { name: redis, port: 6379 }
    - { name: peer, port: 16379 }
    - { name: http, port: 8080 }
---
# Where clients begin: any node that is ready. Cluster clients learn the others' addresses there.
apiVersion: v1
kind: Service
metadata:
  name: dkv
  labels: { app: dkv }
spec:
  selector: { app: dkv }
  ports:
    - { name: redis, port: 6379 }
---
# Two of three nodes must have a write, so one may be taken at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dkv
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: dkv } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dkv
  labels: { app: dkv }
spec:
  serviceName: dkv-nodes
  replicas: 3
  # No node is ready before all of the set are there: one after the other, the first would wait for ever.
  podManagementPolicy: Parallel
  # An upgrade replaces one pod at a time, each when the last has been ready for so long.
  # Before 1.34, Kubernetes ignores this together with Parallel.
  minReadySeconds: 15
  selector: { matchLabels: { app: dkv } }
  template:
    metadata:
      labels: { app: dkv }
    spec:
      # Or a Service's variables, such as DKV_PORT, would be taken for settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The time of preStop counts. Then a primary hands over, which takes some seconds at most.
      terminationGracePeriodSeconds: 35
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        # `DoNotSchedule` where every zone has room for its share of the nodes.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: dkv } }
      affinity:
        podAntiAffinity:
          # Each node needs a machine of its own: a lost machine must not take two copies of a write.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: dkv } }
      containers:
        - name: dkv
          image: dkv:local
          env:
            - { name: DKV_CLUSTER_ENABLED, value: "yes" }
            - name: DKV_ZOOKEEPER
              value: zookeeper-0.zookeeper:2181,zookeeper-1.zookeeper:2181,zookeeper-2.zookeeper:2181/dkv
            - { name: DKV_REPLICATION_FACTOR, value: "3" }
            - { name: DKV_WRITE_QUORUM, value: "2" }
            - { name: DKV_CLUSTER_SECRET_FILE, value: /run/secrets/dkv/cluster-secret }
            - { name: DKV_REQUIREPASS_FILE, value: /run/secrets/dkv/password }
            - { name: DKV_DIR, value: /data/dkv }
            - { name: DKV_HTTP_PORT, value: "8080" }
            - name: DKV_CLUSTER_ANNOUNCE_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # Empty where pods do not get this label. Pods on one machine are recognised without a setting.
            - name: DKV_AVAILABILITY_ZONE
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
          # A backup is turned on by this ConfigMap and the Secret of the same name.
          envFrom:
            - configMapRef: { name: dkv-backup, optional: true }
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: peer, containerPort: 16379 }
            - { name: http, containerPort: 8080 }
          resources:
            # maxmemory is 60 % of the limit; the page cache takes what is left.
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          # The process answers while it replays its log, so no probe has to know how long that takes.
          livenessProbe:
            httpGet: { path: /livez, port: http }
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            # The Service sends new clients here for a moment after the pod is told to stop.
            preStop: { sleep: { seconds: 5 } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: secrets, mountPath: /run/secrets/dkv, readOnly: true }
            - { name: backup, mountPath: /run/secrets/backup, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: secrets, secret: { secretName: dkv, defaultMode: 0440 } }
        - { name: backup, secret: { secretName: dkv-backup, defaultMode: 0440, optional: true } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
