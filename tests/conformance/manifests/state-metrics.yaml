# kube-state-metrics with its default collectors on the second host, and a Deployment for it to report on.
apiVersion: v1
kind: ServiceAccount
metadata: {name: state-metrics}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: state-metrics}
rules: [{apiGroups: ["*"], resources: ["*"], verbs: [list, watch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: state-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: state-metrics}
subjects: [{kind: ServiceAccount, name: state-metrics, namespace: default}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: state-metrics}
spec:
  selector: {matchLabels: {app: state-metrics}}
  template:
    metadata: {labels: {app: state-metrics}}
    spec:
      serviceAccountName: state-metrics
      nodeSelector: {kubernetes.io/hostname: second}
      securityContext: {runAsUser: 65534}
      containers:
      - name: exporter
        image: 127.0.0.1:5055/state-metrics:test
        command: [kube-state-metrics, --port=8080, --telemetry-port=8081]
        readinessProbe: {httpGet: {path: /readyz, port: 8081}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: state-metrics}
spec:
  selector: {app: state-metrics}
  ports: [{name: metrics, port: 8080}, {name: telemetry, port: 8081}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: idle}
spec:
  replicas: 2
  selector: {matchLabels: {app: idle}}
  template:
    metadata: {labels: {app: idle}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: idle, image: "127.0.0.1:5055/busybox:test", command: [sleep, 1d]}
