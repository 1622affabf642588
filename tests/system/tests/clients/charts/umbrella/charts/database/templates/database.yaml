{{- $name := include "common.name" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
data: {{ toJson ($data | default (dict "PASSWORD" (randAlphaNum 16 | b64enc))) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "common.labels" . | nindent 4 }}
  ports: [{name: sql, port: 5432, nodePort: null}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {}}
  selector:
    matchLabels: {{- include "common.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "common.labels" . | nindent 8 }}
    spec:
      {{- include "common.podSettings" . | nindent 6 }}
      containers:
        - name: database
          {{- include "common.container" . | nindent 10 }}
          envFrom: [{secretRef: {name: {{ $name }}}}]
          volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /tmp, subPath: tmp}]
      volumes: [{name: scratch, emptyDir: {}}]
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.size }}}}
