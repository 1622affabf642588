{{- range $kind, $path := dict "Mutating" "/mutate" "Validating" "/validate" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: {{ $kind }}WebhookConfiguration
metadata:
  name: {{ $.Release.Name }}
webhooks:
  - name: pizzas.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig:
      service: {namespace: {{ $.Release.Namespace }}, name: {{ $.Release.Name }}, path: {{ $path }}}
    rules:
      - {apiGroups: [example.com], apiVersions: [v1], resources: [pizzas], operations: [CREATE, UPDATE]}
{{- end }}
