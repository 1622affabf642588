apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "shop.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "shop.labels" . | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: shop
          image: example.com/shop:{{ .Values.flavour }}
          ports: [{name: webhook, containerPort: 9443}]
          resources: {requests: {cpu: 100m, memory: 64Mi}}
          volumeMounts: [{name: certificate, mountPath: /tls, readOnly: true}]
      volumes: [{name: certificate, secret: {secretName: {{ .Release.Name }}-tls}}]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: {{- include "shop.labels" . | nindent 4 }}
  ports: [{name: webhook, port: 443, targetPort: webhook}]
{{- if .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "shop.labels" . | nindent 6 }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: {{- include "shop.labels" . | nindent 6 }}
  ingress: [{ports: [{port: webhook}]}]
{{- if .Values.ingress }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .Release.Name }}
spec:
  defaultBackend:
    service: {name: {{ .Release.Name }}, port: {name: webhook}}
{{- end }}
---
apiVersion: example.com/v1
kind: Cake
metadata:
  name: {{ .Release.Name }}
spec:
  flavour: {{ .Values.flavour }}
