apiVersion: apps/v1
kind: Deployment
metadata: {name: redis-master}
spec:
  selector: {matchLabels: {app: redis, role: master}}
  template:
    metadata: {labels: {app: redis, role: master}}
    spec:
      containers:
        - name: master
          image: redis:7
          args: [--repl-diskless-sync-delay, "0"]
          ports: [{containerPort: 6379}]
          resources: {requests: {cpu: 100m, memory: 100Mi}}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: redis-master}
spec:
  selector: {app: redis, role: master}
  ports: [{port: 6379}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis-replica}
spec:
  replicas: 2
  selector: {matchLabels: {app: redis, role: replica}}
  template:
    metadata: {labels: {app: redis, role: replica}}
    spec:
      containers:
        - name: replica
          image: redis:7
          args: [--replicaof, redis-master, "6379"]
          ports: [{containerPort: 6379}]
