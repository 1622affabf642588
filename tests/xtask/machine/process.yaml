apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  runtimeClassName: process
  terminationGracePeriodSeconds: 1
  containers:
  - {name: a, command: [sleep, '98123'], resources: {limits: {memory: 64Mi}}, volumeMounts: [{name: s, mountPath: /s}]}
  volumes: [{name: s, secret: {secretName: s}}]
---
apiVersion: v1
kind: Secret
metadata: {name: s}
stringData: {key: value}
