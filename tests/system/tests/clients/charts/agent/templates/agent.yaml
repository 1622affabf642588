apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ .Release.Name }}
value: 1000000
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: agent.example.com
spec: {attachRequired: false, volumeLifecycleModes: [Ephemeral]}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data: {{ toJson .Values }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels: {app: agent}
  updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
  template:
    metadata:
      labels: {app: agent}
      annotations: {checksum/settings: {{ toJson .Values | sha256sum }}}
    spec:
      priorityClassName: {{ .Release.Name }}
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      containers:
        - name: agent
          image: example.com/agent:1
          securityContext: {privileged: true}
          ports: [{name: metrics, containerPort: 9100}]
          env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          envFrom: [{configMapRef: {name: {{ .Release.Name }}}}]
          volumeMounts: [{name: root, mountPath: /host, readOnly: true, mountPropagation: HostToContainer}]
      volumes: [{name: root, hostPath: {path: /}}]
{{- if .Capabilities.APIVersions.Has "example.com/v1/Cake" }}
---
apiVersion: example.com/v1
kind: Cake
metadata:
  name: {{ .Release.Name }}
{{- end }}
