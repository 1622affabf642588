apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  strategy: {type: Recreate}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}}
    spec:
      containers:
        - name: webhook
          image: none
          command: [{{ .Values.python }}, -c, {{ .Files.Get "files/webhook.py" | quote }}]
          env:
            - {name: DEFAULT_SIZE, value: {{ quote .Values.defaultSize }}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          ports: [{name: webhook, containerPort: 9443}]
          volumeMounts: [{name: certificate, mountPath: /tls, readOnly: true}]
      volumes: [{name: certificate, secret: {secretName: {{ .Release.Name }}-certificate}}]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: {app: {{ .Release.Name }}}
  ports: [{port: 443, targetPort: webhook}]
