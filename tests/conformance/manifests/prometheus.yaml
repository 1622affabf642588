# Prometheus on the first host, which finds its targets through the API.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: exporter}
spec:
  selector: {matchLabels: {app: exporter}}
  template:
    metadata: {labels: {app: exporter}}
    spec:
      hostNetwork: true
      containers:
      - name: exporter
        image: 127.0.0.1:5055/node-exporter:test
        args: [--web.listen-address=0.0.0.0:9100, --collector.disable-defaults, --collector.uname]
        readinessProbe: {httpGet: {port: 9100}, periodSeconds: 1}
---
# It has the port that the exporters take on their hosts.
apiVersion: v1
kind: Service
metadata: {name: exporter}
spec:
  selector: {app: exporter}
  ports: [{port: 9100}]
---
apiVersion: v1
kind: Pod
metadata: {name: remote, labels: {app: remote}}
spec:
  nodeName: second
  containers:
  - name: exporter
    image: 127.0.0.1:5055/node-exporter:test
    args: [--collector.disable-defaults, --collector.uname]
    ports: [{containerPort: 9100}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules:
- {apiGroups: [""], resources: [endpoints, nodes, nodes/metrics, pods, services], verbs: [get, list, watch]}
- {nonResourceURLs: [/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: default}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus}
data:
  prometheus.yaml: |
    global: {scrape_interval: 3s}
    scrape_configs:
    - job_name: api
      scheme: https
      authorization: &token {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      kubernetes_sd_configs: [{role: endpoints}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_service_name], regex: kubernetes}]
    - job_name: nodes
      scheme: https
      authorization: *token
      # The certificate of a node does not have its address.
      tls_config: {insecure_skip_verify: true}
      kubernetes_sd_configs: [{role: node}]
    - job_name: cadvisor
      scheme: https
      metrics_path: /metrics/cadvisor
      authorization: *token
      tls_config: {insecure_skip_verify: true}
      kubernetes_sd_configs: [{role: node}]
    - job_name: exporters
      kubernetes_sd_configs: [{role: endpoints}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_service_name], regex: exporter}]
    - job_name: service
      kubernetes_sd_configs: [{role: service}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_service_name], regex: exporter}]
    - job_name: pod
      kubernetes_sd_configs: [{role: pod}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_pod_name], regex: remote}]
---
apiVersion: v1
kind: Pod
metadata: {name: prometheus, labels: {app: prometheus}}
spec:
  nodeName: first
  serviceAccountName: prometheus
  volumes: [{name: settings, configMap: {name: prometheus}}]
  containers:
  - name: prometheus
    image: 127.0.0.1:5055/prometheus:test
    args: [--config.file=/settings/prometheus.yaml, --storage.tsdb.path=/tmp/data]
    volumeMounts: [{name: settings, mountPath: /settings}]
    readinessProbe: {httpGet: {port: 9090, path: /-/ready}, periodSeconds: 1}
