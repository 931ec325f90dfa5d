# The ZooKeeper ensemble that coordinates the cluster. It holds a few small documents and no data.

apiVersion: v1
kind: Service
metadata:
  name: zookeeper
  labels: { app: zookeeper }
spec:
  clusterIP: None
  # The servers look for each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: zookeeper }
  ports:
    - { name: client, port: 2181 }
    - { name: peer, port: 2888 }
    - { name: election, port: 3888 }
---
# The servers ask each other for no login. Only nodes and gateways reach the ports for clients.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: zookeeper
spec:
  podSelector: { matchLabels: { app: zookeeper } }
  policyTypes: [Ingress]
  ingress:
    - from: [{ podSelector: { matchLabels: { app: zookeeper } } }]
    - from:
        - podSelector: { matchLabels: { app: dkv } }
        - podSelector: { matchLabels: { dkv/gateway: dkv } }
      ports: [{ port: 2181 }, { port: 2281 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zookeeper
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: zookeeper } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
  labels: { app: zookeeper }
spec:
  serviceName: zookeeper
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: zookeeper } }
  template:
    metadata:
      labels: { app: zookeeper }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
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
              labelSelector: { matchLabels: { app: zookeeper } }
      containers:
        - name: zookeeper
          image: zookeeper:3.9.4
          # zookeeper-0 is server 1.
          command:
            - bash
            - -c
            - >-
              export ZOO_MY_ID=$((${HOSTNAME##*-} + 1)); . /guard/guard.sh &&
              guard /data "$ZOO_MY_ID" "$ZOO_SERVERS" /docker-entrypoint.sh zkServer.sh start-foreground
          env:
            - name: ZOO_SERVERS
              value: >-
                server.1=zookeeper-0.zookeeper:2888:3888;2181
                server.2=zookeeper-1.zookeeper:2888:3888;2181
                server.3=zookeeper-2.zookeeper:2888:3888;2181
            # A server that is cut off from its leader notices it in 2 s, well within a node's session.
            - { name: ZOO_TICK_TIME, value: "500" }
            - { name: ZOO_SYNC_LIMIT, value: "4" }
            - { name: ZOO_INIT_LIMIT, value: "40" }
            # All addresses: a server may not find its own name yet when it starts to listen.
            - name: ZOO_CFG_EXTRA
              value: quorumListenOnAllIPs=true maxSessionTimeout=40000 tcpKeepAlive=true
            - { name: ZOO_4LW_COMMANDS_WHITELIST, value: srvr }
            - { name: ZOO_ADMINSERVER_ENABLED, value: "false" }
            - { name: ZOO_AUTOPURGE_PURGEINTERVAL, value: "24" }
            # "No space left on device" has to end the server: otherwise it corrupts its log.
            - name: JVMFLAGS
              value: >-
                -Xmx256m -XX:+UnlockDiagnosticVMOptions -XX:AbortVMOnException=java.io.IOException
                -XX:AbortVMOnExceptionMessage=device -XX:-CreateCoredumpOnCrash -XX:ErrorFile=/dev/null
                -Dzookeeper.leader.maxTimeToWaitForEpoch=1000
            # A dead name server must not hold up an election for longer than a node's session.
            - { name: RES_OPTIONS, value: "timeout:1" }
          ports:
            - { name: client, containerPort: 2181 }
            - { name: peer, containerPort: 2888 }
            - { name: election, containerPort: 3888 }
          resources:
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 512Mi }
          readinessProbe:
            # Says its role once it is part of a quorum.
            exec:
              command:
                - bash
                - -c
                - "exec 3<>/dev/tcp/127.0.0.1/2181 && echo srvr >&3 && grep -q ^Mode: <&3"
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            tcpSocket: { port: client }
            initialDelaySeconds: 60
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: data, mountPath: /datalog, subPath: datalog }
            - { name: guard, mountPath: /guard, readOnly: true }
      volumes:
        - { name: guard, configMap: { name: zookeeper-guard } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 2Gi } }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zookeeper-guard
data:
  guard.sh: |
    # guard DATA_DIR ID SERVER_LINES COMMAND...: becomes COMMAND, which runs ZooKeeper's server number ID.
    # A server without data has forgotten what it has acknowledged, and its vote could elect a stale server. So it first runs
    # without a vote, until it has a copy from a leader, or all other servers run, as in a new ensemble.
    # The file DATA_DIR/initialize lets it vote at once.
    guard() {
      data=$1
      others=$(printf '%s\n' "$3" | tr ' ' '\n' | grep -v "^server\.$2=" |
        sed -nE 's,^server\.[0-9]+=(\[([^]]+)\]|([^:]+)):[0-9]+:([0-9]+).*,\2\3/\4,p')
      shift 3
      drop_unfinished
      if [ -n "$others" ] && [ ! -e "$data/initialize" ] && is_empty; then
        echo "This server has no data: it votes once it has a copy, or all other servers run."
        JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} -Dzookeeper.db.autocreate=false" "$@" &
        server=$!
        trap 'kill $server; wait $server || :; exit 143' TERM INT
        seen=0
        until [ $seen = 3 ] || grep -qs '^[1-9]' "$data/version-2/currentEpoch"; do
          sleep 1
          kill -0 $server 2>/dev/null || { wait $server; exit; }
          if [ -e "$data/version-2/currentEpoch" ] && all_run && is_empty; then seen=$((seen + 1)); else seen=0; fi
        done
        kill $server
        wait $server || :
      fi
      drop_unfinished
      rm -f "$data/initialize"
      exec "$@"
    }
    # A server without a vote stores the epoch -1, and does not start with it. ZooKeeper also loads a snapshot that it has not renamed yet.
    drop_unfinished() {
      epoch=$data/version-2/currentEpoch
      if is_empty || [ ! -e "$epoch" ] || grep -qs '^-1' "$epoch"; then
        rm -f "$data"/version-2/snapshot.*.tmp "$data/version-2/acceptedEpoch" "$epoch"
      fi
    }
    is_empty() { ! ls "$data/version-2" 2>/dev/null | grep -qE '^(snapshot|log)\.[0-9a-f]+'; }
    all_run() {
      for other in $others; do timeout 2 bash -c ': <"/dev/tcp/$0"' "$other" 2>/dev/null || return 1; done
    }
    # End of the copy of deploy/helm/dkv/files/zookeeper-guard.sh, which `npm run guard` writes.
