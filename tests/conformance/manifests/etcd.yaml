# Three members on two hosts. Each accepts a peer only from the address that the name in its certificate resolves to.
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: etcd}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  replicas: 3
  serviceName: etcd
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        labelSelector: {matchLabels: {app: etcd}}
      # `applications.py` creates the Secret.
      volumes: [{name: tls, secret: {secretName: etcd}}, {name: data, emptyDir: {}}]
      containers:
      - name: etcd
        image: 127.0.0.1:5055/etcd:test
        env:
        - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: DOMAIN, value: etcd.default.svc.cluster.local}
        args:
        - --name=$(NAME)
        - --data-dir=/data/etcd
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://$(NAME).$(DOMAIN):2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --initial-advertise-peer-urls=https://$(NAME).$(DOMAIN):2380
        - "--initial-cluster=etcd-0=https://etcd-0.$(DOMAIN):2380,\
          etcd-1=https://etcd-1.$(DOMAIN):2380,\
          etcd-2=https://etcd-2.$(DOMAIN):2380"
        - --peer-client-cert-auth
        - --peer-trusted-ca-file=/tls/ca.crt
        - --peer-cert-file=/tls/$(NAME).crt
        - --peer-key-file=/tls/$(NAME).key
        volumeMounts: [{name: tls, mountPath: /tls}, {name: data, mountPath: /data}]
        readinessProbe: {httpGet: {port: 2379, path: /health}, periodSeconds: 1}
