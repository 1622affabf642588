apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "common.name" . }}
spec:
  selector:
    matchLabels: {{- include "common.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "common.labels" . | nindent 8 }}
      annotations:
    spec:
      {{- include "common.podSettings" . | nindent 6 }}
      containers:
        - name: web
          {{- include "common.container" . | nindent 10 }}
          envFrom: [{secretRef: {name: {{ .Release.Name }}-database}}]
          resources: {requests: {cpu: 0.1}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "common.name" . }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "common.name" . }}}
  minReplicas: 2
  maxReplicas: 2
