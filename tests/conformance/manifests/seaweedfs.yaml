# A master, a volume server on each host and a filer, each with a claim. As in SeaweedFS's chart, the filer has a volume
# that no container mounts, for a ConfigMap that does not exist.
apiVersion: v1
kind: Service
metadata: {name: weed-master}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: weed-master}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: weed-master}
spec:
  serviceName: weed-master
  selector: {matchLabels: {app: weed-master}}
  template:
    metadata: {labels: {app: weed-master}}
    spec:
      containers:
      - name: master
        image: 127.0.0.1:5055/seaweedfs:test
        args:
        - master
        - -mdir=/data
        - -ip=weed-master-0.weed-master
        - -ip.bind=0.0.0.0
        - -volumeSizeLimitMB=8
        # Each file has a copy on the other volume server.
        - -defaultReplication=001
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {httpGet: {port: 9333, path: /cluster/healthz}, periodSeconds: 1}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: weed-volume}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: weed-volume}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: weed-volume}
spec:
  replicas: 2
  serviceName: weed-volume
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: weed-volume}}
  template:
    metadata: {labels: {app: weed-volume}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: weed-volume}}}
      containers:
      - name: volume
        image: 127.0.0.1:5055/seaweedfs:test
        env:
        - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        args:
        - volume
        - -dir=/data
        - -ip=$(NAME).weed-volume
        - -ip.bind=0.0.0.0
        - -master=weed-master-0.weed-master:9333
        - -preStopSeconds=0
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {httpGet: {port: 8080, path: /healthz}, periodSeconds: 1}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: weed-filer}
spec:
  selector: {app: weed-filer}
  ports: [{port: 8888}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: weed-filer}
spec:
  serviceName: weed-filer
  selector: {matchLabels: {app: weed-filer}}
  template:
    metadata: {labels: {app: weed-filer}}
    spec:
      volumes: [{name: schema, configMap: {name: weed-schema}}]
      containers:
      - name: filer
        image: 127.0.0.1:5055/seaweedfs:test
        args: [filer, -defaultStoreDir=/data, -ip.bind=0.0.0.0, -master=weed-master-0.weed-master:9333]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {httpGet: {port: 8888}, periodSeconds: 1}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
