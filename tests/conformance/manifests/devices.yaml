# A device plugin that offers each node's /dev/zero as a single device, and two pods that need one each.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: device-plugin}
spec:
  selector: {matchLabels: {app: device-plugin}}
  template:
    metadata: {labels: {app: device-plugin}}
    spec:
      containers:
      - name: plugin
        image: 127.0.0.1:5055/device-plugin:test
        command:
        - generic-device-plugin
        - --domain=example.com
        - '--device={"name": "stick", "groups": [{"paths": [{"path": "/dev/zero", "mountPath": "/dev/stick"}]}]}'
        securityContext: {privileged: true}
        readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1}
        volumeMounts:
        - {name: sockets, mountPath: /var/lib/kubelet/device-plugins}
        - {name: devices, mountPath: /dev}
      volumes:
      - {name: sockets, hostPath: {path: /var/lib/kubelet/device-plugins}}
      - {name: devices, hostPath: {path: /dev}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reader}
spec:
  replicas: 2
  selector: {matchLabels: {app: reader}}
  template:
    metadata: {labels: {app: reader}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: reader
        image: 127.0.0.1:5055/busybox:test
        command: [sleep, 1d]
        resources: {limits: {example.com/stick: 1}}
