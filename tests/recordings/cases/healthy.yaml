apiVersion: v1
kind: Namespace
metadata:
  name: healthy-rollout
  annotations:
    reason: none
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: registry.example/web:1
        ports: [{containerPort: 80}]
        readinessProbe: {httpGet: {path: /, port: 80}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    spec:
      containers:
      - name: main
        image: registry.example/web:1
        ports: [{containerPort: 80}]
        readinessProbe: {httpGet: {path: /, port: 80}}
        env: [{name: MODE, value: safe}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: healthy-slow-start
  annotations:
    reason: none
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['echo loading; sleep 70; exec serve']
    startupProbe: {tcpSocket: {port: 80}, failureThreshold: 30}
    livenessProbe: {tcpSocket: {port: 80}}

---
# The kubelet kills the sidecar after the work is done.
apiVersion: v1
kind: Namespace
metadata:
  name: healthy-job-with-a-sidecar
  annotations:
    reason: none
---
apiVersion: batch/v1
kind: Job
metadata: {name: web}
spec:
  template:
    spec:
      restartPolicy: Never
      initContainers:
      - name: proxy
        image: registry.example/web:1
        args: ['exec sleep 1d']
        restartPolicy: Always
      containers:
      - name: main
        image: registry.example/web:1
        args: ['sleep 5; echo done']

---
apiVersion: v1
kind: Namespace
metadata:
  name: healthy-after-one-crash
  annotations:
    reason: none
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, emptyDir: {}}]
  containers:
  - name: main
    image: registry.example/web:1
    args: ['[ -e /data/ran ] && exec serve; touch /data/ran; echo ERROR: too early; exit 1']
    volumeMounts: [{name: data, mountPath: /data}]

---
# Each shutdown of the node ends the program with the code 0.
apiVersion: v1
kind: Namespace
metadata:
  name: healthy-after-node-restarts
  annotations:
    reason: none
    node: restarted
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeSelector: {kubernetes.io/hostname: restarted}
  tolerations: [{key: dedicated, value: restarted}]
  containers:
  - name: main
    image: registry.example/web:1
