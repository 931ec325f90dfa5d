apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
spec:
  template:
    spec:
      containers:
        - name: zookeeper
          env:
            # The port in clear remains only inside the pod, for its readiness probe.
            - name: ZOO_SERVERS
              value: >-
                server.1=zookeeper-0.zookeeper:2888:3888;127.0.0.1:2181
                server.2=zookeeper-1.zookeeper:2888:3888;127.0.0.1:2181
                server.3=zookeeper-2.zookeeper:2888:3888;127.0.0.1:2181
            - name: ZOO_CFG_EXTRA
              value: >-
                quorumListenOnAllIPs=true
                maxSessionTimeout=40000
                tcpKeepAlive=true
                secureClientPort=2281
                serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
                ssl.keyStore.location=/run/secrets/tls/node.pem
                ssl.trustStore.location=/run/secrets/tls/ca.pem
          ports:
            - { name: secure, containerPort: 2281 }
          livenessProbe: { tcpSocket: { port: secure } }
          volumeMounts:
            - { name: tls, mountPath: /run/secrets/tls, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: dkv-tls, defaultMode: 0440 } }
---
apiVersion: v1
kind: Service
metadata:
  name: zookeeper
spec:
  ports:
    - { name: secure, port: 2281 }
