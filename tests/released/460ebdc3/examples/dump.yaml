apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default, creationTimestamp: "2026-12-30T10:00:00Z"}
spec:
  nodeName: node-1
  containers: [{name: web, image: web}]
status:
  phase: Running
  containerStatuses:
  - name: web
    image: web
    ready: false
    restartCount: 7
    state: {waiting: {reason: CrashLoopBackOff}}
    lastState: {terminated: {exitCode: 137, reason: OOMKilled, finishedAt: "2026-12-30T10:20:00Z"}}
