apiVersion: v1
kind: Namespace
metadata:
  name: kubelet-stopped
  annotations:
    reason: NodeNotReady
    cause: node/lost, unreachable
    node: lost
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      tolerations: [{key: dedicated, value: lost}]
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - {weight: 100, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [lost]}]}}
      containers:
      - name: main
        image: registry.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: runtime-stopped
  annotations:
    reason: NodeNotReady
    cause: node/no-runtime, container runtime
    node: no-runtime
    due: 15m
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeSelector: {kubernetes.io/hostname: no-runtime}
  tolerations: [{key: dedicated, value: no-runtime}]
  containers:
  - name: main
    image: registry.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: pods-stuck-terminating
  annotations:
    reason: NotTerminated
    cause: node/stuck
    node: stuck
    delete: pods
    due: 15m
---
apiVersion: v1
kind: Pod
metadata: {name: cache}
spec:
  nodeSelector: {kubernetes.io/hostname: stuck}
  tolerations: [{key: dedicated, value: stuck}]
  containers:
  - name: main
    image: registry.example/web:1
---
apiVersion: v1
kind: Pod
metadata: {name: queue}
spec:
  nodeSelector: {kubernetes.io/hostname: stuck}
  tolerations: [{key: dedicated, value: stuck}]
  containers:
  - name: main
    image: registry.example/web:1
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeSelector: {kubernetes.io/hostname: stuck}
  tolerations: [{key: dedicated, value: stuck}]
  containers:
  - name: main
    image: registry.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: disk-pressure
  annotations:
    reason: DiskPressure
    cause: node/full
    node: full
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/hostname: full}
      tolerations: [{key: dedicated, value: full}]
      containers:
      - name: main
        image: registry.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: no-sandbox
  annotations:
    reason: FailedCreatePodSandBox
    cause: no-addresses, no IP addresses
    node: no-addresses
    delete: pods
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/hostname: no-addresses}
      tolerations: [{key: dedicated, value: no-addresses}]
      containers:
      - name: main
        image: registry.example/web:1
