# envtest replaces the service by the address and the certificate of the test's own webhook server.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: greeter
webhooks:
  - name: greetings.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig:
      service: {namespace: default, name: greeter, path: /validate}
    rules:
      - {apiGroups: [example.com], apiVersions: [v1], resources: [greetings], operations: [CREATE]}
