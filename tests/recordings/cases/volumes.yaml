apiVersion: v1
kind: Namespace
metadata:
  name: missing-host-path
  annotations:
    reason: FailedMount
    cause: /srv/orders
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, hostPath: {path: /srv/orders, type: Directory}}]
  containers:
  - name: main
    image: registry.example/web:1
    volumeMounts: [{name: data, mountPath: /data}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: driver-not-registered
  annotations:
    reason: FailedMount
    cause: disks.example.com
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, csi: {driver: disks.example.com}}]
  containers:
  - name: main
    image: registry.example/web:1
    volumeMounts: [{name: data, mountPath: /data}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: evicted-for-its-volume
  annotations:
    reason: Evicted
    cause: data, 1Mi
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, emptyDir: {sizeLimit: 1Mi}}]
  containers:
  - name: main
    image: registry.example/web:1
    args: ['dd if=/dev/zero of=/data/x bs=1M count=3; exec serve']
    volumeMounts: [{name: data, mountPath: /data}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: full-volume
  annotations:
    reason: Crashed
    cause: data, 1Mi
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, emptyDir: {medium: Memory, sizeLimit: 1Mi}}]
  containers:
  - name: main
    image: registry.example/web:1
    args: ['dd if=/dev/zero of=/data/x bs=1M count=3']
    volumeMounts: [{name: data, mountPath: /data}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: read-only-root
  annotations:
    reason: Crashed
    cause: /var/run/x, readOnlyRootFilesystem
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['touch /var/run/x']
    securityContext: {readOnlyRootFilesystem: true}
