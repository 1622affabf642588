# An Alertmanager on each host. They gossip by TCP and UDP at the addresses of their pods.
apiVersion: v1
kind: ConfigMap
metadata: {name: alertmanager}
data:
  alertmanager.yaml: |
    route: {receiver: nobody}
    receivers: [{name: nobody}]
---
# It does not list the port of the gossip.
apiVersion: v1
kind: Service
metadata: {name: alertmanager}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: alertmanager}
  ports: [{port: 9093}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: alertmanager}
spec:
  replicas: 2
  serviceName: alertmanager
  selector: {matchLabels: {app: alertmanager}}
  template:
    metadata: {labels: {app: alertmanager}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: alertmanager}}}
      volumes: [{name: settings, configMap: {name: alertmanager}}]
      containers:
      - name: alertmanager
        image: 127.0.0.1:5055/alertmanager:test
        env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
        args:
        - --config.file=/settings/alertmanager.yaml
        - --storage.path=/tmp/data
        - --cluster.advertise-address=$(POD_IP):9094
        - --cluster.peer=alertmanager-0.alertmanager:9094
        - --cluster.peer=alertmanager-1.alertmanager:9094
        volumeMounts: [{name: settings, mountPath: /settings}]
        readinessProbe: {httpGet: {port: 9093, path: /-/ready}, periodSeconds: 1}
