# The ports stay the same, and take only TLS.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dkv
spec:
  template:
    spec:
      containers:
        - name: dkv
          env:
            - { name: DKV_PORT, value: "0" }
            - { name: DKV_TLS_PORT, value: "6379" }
            - { name: DKV_TLS_CERT_FILE, value: /run/secrets/tls/node.pem }
            - { name: DKV_TLS_KEY_FILE, value: /run/secrets/tls/node.pem }
            - { name: DKV_TLS_CA_CERT_FILE, value: /run/secrets/tls/ca.pem }
            - { name: DKV_TLS_CLUSTER, value: "yes" }
            - { name: DKV_TLS_CLUSTER_NAME, value: dkv-node }
            - { name: DKV_HTTP_TLS, value: "yes" }
            - name: DKV_ZOOKEEPER
              value: zookeeper-0.zookeeper:2281,zookeeper-1.zookeeper:2281,zookeeper-2.zookeeper:2281/dkv
            - { name: DKV_ZOOKEEPER_TLS, value: "yes" }
            - { name: DKV_ZOOKEEPER_AUTH_FILE, value: /run/secrets/dkv/zookeeper-auth }
            - { name: DKV_ACLFILE, value: /run/secrets/dkv/users.acl }
            # Clients check the name that they are told, and no certificate has a pod's address.
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DKV_CLUSTER_ANNOUNCE_HOSTNAME
              value: $(POD_NAME).dkv-nodes.$(POD_NAMESPACE).svc
            - { name: DKV_CLUSTER_PREFERRED_ENDPOINT_TYPE, value: hostname }
          livenessProbe: { httpGet: { scheme: HTTPS } }
          readinessProbe: { httpGet: { scheme: HTTPS } }
          volumeMounts:
            - { name: tls, mountPath: /run/secrets/tls, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: dkv-tls, defaultMode: 0440 } }
