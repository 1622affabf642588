{{- define "common.name" }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end }}

{{- define "common.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* Such libraries render empty values as null, {} and []. */}}
{{- define "common.podSettings" -}}
automountServiceAccountToken: false
securityContext: {fsGroup: 1001, fsGroupChangePolicy: Always, supplementalGroups: [], sysctls: []}
affinity:
  nodeAffinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 1
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "common.labels" . | nindent 14 }}
{{- end }}

{{- define "common.container" -}}
image: {{ .Values.global.registry }}/{{ .Chart.Name }}:1
securityContext:
  runAsUser: 1001
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seLinuxOptions: {}
{{- end }}
