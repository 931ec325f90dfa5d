# The values of dkv's chart. docs/kubernetes.md has examples.

# server: one node, without ZooKeeper.
# plain: one replica set that looks like one Redis, behind one address.
# sharded: several replica sets that look like Redis Cluster.
shape: plain

image:
  # Required: where your registry has the image that the Dockerfile makes.
  repository: ""
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# For both images: [{ name: registry-login }]
imagePullSecrets: []

# The beginning of all objects' names. Empty: the release's name, and "-dkv" unless it has that word.
# It cannot change later: the volumes go by it.
fullnameOverride: ""
# Labels for all objects.
commonLabels: {}
# Needed only for the names in cert-manager's certificate.
clusterDomain: cluster.local

# For the shapes plain and sharded. There are sets * replicationFactor + spares pods.
cluster:
  # Replica sets. 0: one if plain, two if sharded. Raise it to grow a sharded cluster.
  sets: 0
  # Copies of the data, and how many of them must have a write before it is answered.
  replicationFactor: 3
  writeQuorum: 2
  # Empty nodes that take the place of a lost one.
  spares: 0
  # Sharded: new nodes form a set by themselves, and it gets its share of the slots.
  autoRebalance: true
  # crc16 is Redis's, which saves stock cluster clients a hop. It cannot change later.
  slotHash: crc32
  # Plain: `primary` makes every node say that it is the master, as some clients demand behind the Service.
  # `actual` shows every client the actual role, so StackExchange.Redis does not write at a replica.
  # `auto`: `primary`, or with sentinel.enabled the server's `auto`, since Sentinel clients check the role.
  announceRole: auto

# Further directives of docs/configuration.md. A list gives one line for each item.
#   maxmemory-policy: allkeys-lru
#   rename-command: ['FLUSHALL ""', 'FLUSHDB ""']
config: {}

# A memory limit is required. Kubernetes takes it as the request, too.
resources:
  requests: { cpu: "1" }
  limits: { memory: 2Gi }
# maxmemory, as a share of the memory limit. The page cache and peaks take the rest.
maxmemoryPercent: 60

# One volume for each node: a local disk or a block device, no NFS. It outlasts `helm uninstall`.
persistence:
  size: 20Gi
  # Empty: the cluster's default.
  storageClass: ""

auth:
  # false: every pod that reaches a node may do everything.
  enabled: true
  # A Secret with the keys `password` (of the user `default`), in a cluster `cluster-secret` and `zookeeper-auth`
  # (user:password), and with Sentinel `sentinel-password`. Empty: the chart generates one, and keeps it.
  # Required with Argo CD and `helm template`, which cannot read the generated one.
  existingSecret: ""
  # Further users. Without `passwordSecret` the chart generates a password, under the key `user-<name>`.
  #   - name: shop
  #     rules: "~shop:* +@all -@dangerous +info"
  #     passwordSecret: { name: shop, key: password }
  users: []

# TLS on all ports of the nodes, and to the included ZooKeeper. Give either existingSecret or certManager.issuerRef.
tls:
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt. docs/kubernetes.md lists the names that the certificate needs.
  existingSecret: ""
  certManager:
    # An issuer that fills in ca.crt, such as a CA or Vault: { name: my-ca, kind: ClusterIssuer }
    issuerRef: {}
    duration: 2160h
    # More names under which clients reach the Service.
    extraDnsNames: []
  # Whether clients need a certificate of the same authority: "yes", "optional" or "no".
  authClients: "no"

zones:
  # How a node learns its zone.
  #   podLabel: Kubernetes 1.35 and newer copy topology.kubernetes.io/zone from the machine to the pod.
  #   nodeLookup: an init container reads the machine's label. The chart makes a ClusterRole that may get Nodes.
  #   auto: podLabel where that works, otherwise nodeLookup.
  #   none: copies are spread over machines only.
  source: auto
  # The label of machines that names their zone, room or rack.
  topologyKey: topology.kubernetes.io/zone
  # `required` leaves a pod pending rather than crowd a zone.
  spread: preferred
  # `required` needs a machine for each node. With `preferred`, one lost machine can take two copies of a write.
  machineSpread: required

# For the shapes plain and sharded.
zookeeper:
  # An ensemble of your own, as host:port. Empty: the chart includes one.
  servers: []
  # The cluster's path in the ensemble. Empty: /dkv/<namespace>/<name>.
  path: ""
  # For `servers`: connect with TLS. With tls.enabled you have to choose true or false, and the nodes show their certificate.
  tls:
    enabled: null
    # A Secret with the ensemble's authority as ca.crt. Empty: the nodes' own authority.
    caSecret: ""
  # The rest is for the included ensemble.
  replicas: 3
  image: { repository: zookeeper, tag: 3.9.4, pullPolicy: IfNotPresent }
  heap: 256m
  resources:
    requests: { cpu: 250m }
    limits: { memory: 512Mi }
  persistence: { size: 2Gi, storageClass: "" }
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

# A continuous backup. Give either s3.url or existingClaim.
backup:
  enabled: false
  s3:
    # s3://bucket/prefix
    url: ""
    region: ""
    # Empty: Amazon's.
    endpoint: ""
    # A Secret whose key `credentials` is AWS's credentials file.
    credentialsSecret: ""
    # true: the keys are those of the pod's role, by EKS Pod Identity or by serviceAccount.annotations.
    role: false
    # For a bucket whose policy demands it: AES256, aws:kms or aws:kms:dsse, and the KMS key's ARN.
    sse: ""
    kmsId: ""
    # A Secret whose key `ca.crt` is the authority of a private endpoint.
    caSecret: ""
  # A PersistentVolumeClaim. All nodes of a cluster mount it, so it needs ReadWriteMany there.
  existingClaim: ""
  # A Secret whose key `key` encrypts the backup. No restore works without it: keep a copy elsewhere.
  keySecret: ""
  # false: no keySecret is needed, and all that can read the repository can read the data.
  encrypt: true
  interval: 10s
  keep: 7d

# The page for browsers on the HTTP port: "auto", "yes" or "no". It runs commands with the rights of the user that logs in.
# It asks for no client certificate, so "auto" turns it off with tls.enabled.
console: auto

# Plain only: each node also answers as Redis Sentinel, on port 26379.
sentinel:
  enabled: false
  masterName: mymaster

# The Service for clients. It leads to any node that is ready.
service:
  type: ClusterIP
  port: 6379
  # Also offer the HTTP port, 8080: /kv/, and the console if it is on.
  http: false
  annotations: {}
  loadBalancerSourceRanges: []

# Drained machines take one node, and one ZooKeeper server, at a time. A server has no budget.
podDisruptionBudget:
  enabled: true

# Closes the nodes' peer port and ZooKeeper to other pods, except those with the label `dkv/gateway: <release>`.
networkPolicy:
  enabled: true
  # The peers that may reach the ports for clients, Sentinel and HTTP, as in a NetworkPolicy's `from`. Empty: all.
  from: []

metrics:
  # This and prometheusRule need the Prometheus Operator. `labels` are those that your Prometheus selects.
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 15s
    # One of auth.users, which needs only `+info`. Empty: Prometheus gets the password of `default`.
    user: ""
  # The alarms of files/alerts.yml. They watch the ServiceMonitor's job, <namespace>/<name>.
  prometheusRule:
    enabled: false
    labels: {}
    # Names of alarms to leave out.
    disabled: []
  # files/dashboard.json as a ConfigMap, for Grafana's sidecar.
  dashboard:
    enabled: false
    labels: { grafana_dashboard: "1" }
    annotations: {}
    # Empty: the release's.
    namespace: ""

# A node answers /livez while it replays its log, so no probe has to know how long that takes.
livenessProbe:
  { initialDelaySeconds: 10, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
readinessProbe: { periodSeconds: 5, timeoutSeconds: 3, failureThreshold: 2 }
# An upgrade replaces the next pod when the last one has been ready for so long.
minReadySeconds: 15
# A pod serves for so long after it is told to stop, while it leaves the Service. Then it has 30 s to hand over.
preStopSeconds: 5

# The defaults meet the pod security level "restricted". On OpenShift set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
# For all containers, ZooKeeper's too.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# The nodes' account. For IRSA: { eks.amazonaws.com/role-arn: "arn:aws:iam::…" }, with backup.s3.role.
serviceAccount:
  annotations: {}

# For the nodes' pods.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# An upgrade that needs a step of yours first is refused. Its message names the step, and the word to put here afterwards.
# That word has the release's next revision, so it holds for one upgrade.
confirm: []
