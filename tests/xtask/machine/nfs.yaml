# Two pods with the same export, and one whose export does not exist.
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: 'busybox:1', command: [sleep, '9999'], volumeMounts: [{name: data, mountPath: /data}]}
  volumes: [{name: data, nfs: {server: 127.0.0.1, path: /shared}}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: shared}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadOnlyMany]
  storageClassName: nfs
  mountOptions: [nfsvers=4.0, noatime, _netdev]
  nfs: {server: 127.0.0.1, path: /shared, readOnly: true}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec: {accessModes: [ReadOnlyMany], storageClassName: nfs, resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: reader}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: 'busybox:1', command: [sleep, '9999'], volumeMounts: [{name: data, mountPath: /data}]}
  volumes: [{name: data, persistentVolumeClaim: {claimName: shared}}]
---
apiVersion: v1
kind: Pod
metadata: {name: lost}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: 'busybox:1', command: [sleep, '9999'], volumeMounts: [{name: data, mountPath: /data}]}
  volumes: [{name: data, nfs: {server: 127.0.0.1, path: /missing}}]
