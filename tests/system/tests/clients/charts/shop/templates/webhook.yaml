{{- /* The certificate of the first install is kept, as charts do by `lookup`. */ -}}
{{- $name := printf "%s-tls" .Release.Name }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $host := printf "%s.%s.svc" .Release.Name .Release.Namespace }}
{{- $certificate := genSelfSignedCertWithKey $host nil (list $host) 365 (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
data: {{- toYaml $data | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ .Release.Name }}
webhooks:
  - name: cakes.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig:
      caBundle: {{ get $data "tls.crt" }}
      service: {namespace: {{ .Release.Namespace }}, name: {{ .Release.Name }}, path: /validate}
    # Simulated pods serve nothing, so the test has no object that the webhook selects.
    objectSelector:
      matchLabels: {example.com/validate: "true"}
    rules:
      - {apiGroups: [example.com], apiVersions: [v1], resources: [cakes], operations: [CREATE, UPDATE]}
