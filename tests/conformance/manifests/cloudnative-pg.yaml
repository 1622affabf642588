# CloudNativePG's operator, with its webhooks for Clusters. `addon_cloudnative_pg.py` defines the custom kinds.
apiVersion: v1
kind: ServiceAccount
metadata: {name: operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: cloudnative-pg}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: operator, namespace: default}]
---
# The operator finds its Deployment by this label, and the Secret, Service and webhooks below by their names.
apiVersion: apps/v1
kind: Deployment
metadata: {name: operator, labels: {app.kubernetes.io/name: cloudnative-pg}}
spec:
  selector: {matchLabels: {app: operator}}
  template:
    metadata: {labels: {app: operator}}
    spec:
      serviceAccountName: operator
      nodeSelector: {kubernetes.io/hostname: first}
      containers:
      - name: operator
        image: 127.0.0.1:5055/cloudnative-pg:test
        command: [/manager, controller]
        env:
        - {name: OPERATOR_NAMESPACE, value: default}
        - {name: OPERATOR_IMAGE_NAME, value: "127.0.0.1:5055/cloudnative-pg:test"}
        readinessProbe: {httpGet: {scheme: HTTPS, path: /readyz, port: 9443}, periodSeconds: 1}
        volumeMounts: [{name: certificate, mountPath: /run/secrets/cnpg.io/webhook}]
      volumes: [{name: certificate, secret: {secretName: cnpg-webhook-cert, optional: true}}]
---
apiVersion: v1
kind: Service
metadata: {name: cnpg-webhook-service}
spec:
  selector: {app: operator}
  ports: [{port: 443, targetPort: 9443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: cnpg-mutating-webhook-configuration}
webhooks:
- name: defaults.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  rules: [{apiGroups: [postgresql.cnpg.io], apiVersions: [v1], resources: [clusters], operations: [CREATE, UPDATE]}]
  clientConfig:
    service: {namespace: default, name: cnpg-webhook-service, path: /mutate-postgresql-cnpg-io-v1-cluster}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: cnpg-validating-webhook-configuration}
webhooks:
- name: validation.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  rules: [{apiGroups: [postgresql.cnpg.io], apiVersions: [v1], resources: [clusters], operations: [CREATE, UPDATE]}]
  clientConfig:
    service: {namespace: default, name: cnpg-webhook-service, path: /validate-postgresql-cnpg-io-v1-cluster}
