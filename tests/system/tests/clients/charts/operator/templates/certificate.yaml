{{- /* One Job creates the certificate. Another one adds it to the webhook configurations. */ -}}
{{- $name := printf "%s-certificate" .Release.Name }}
{{- define "operator.hook" -}}
helm.sh/hook: pre-install,post-install
helm.sh/hook-weight: "-1"
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  annotations: {{- include "operator.hook" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  annotations: {{- include "operator.hook" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get, create]}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
    resourceNames: [{{ .Release.Name }}]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  annotations: {{- include "operator.hook" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
{{- range $hook := list "pre-install" "post-install" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $hook }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: certificate
          image: none
          command: [sh, -ec]
          args:
            {{- if eq $hook "pre-install" }}
            - |
              {{ $.Values.openssl }} req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out crt \
                -subj /CN=webhook -addext subjectAltName=DNS:{{ $.Release.Name }}.{{ $.Release.Namespace }}.svc
              {{ $.Values.kubectl }} create secret tls {{ $name }} --cert=crt --key=key
            {{- else }}
            - |
              bundle=$({{ $.Values.kubectl }} get secret {{ $name }} -o 'jsonpath={.data.tls\.crt}')
              for kind in mutating validating; do
                {{ $.Values.kubectl }} patch ${kind}webhookconfiguration {{ $.Release.Name }} \
                  -p "webhooks: [{name: pizzas.example.com, clientConfig: {caBundle: $bundle}}]"
              done
            {{- end }}
{{- end }}
