# The smallest Argo CD that syncs: its controller on the second host, and its repository server and cache on the first.
apiVersion: v1
kind: Namespace
metadata: {name: argocd}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: applications.argoproj.io}
spec:
  group: argoproj.io
  names: {kind: Application, plural: applications}
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: appprojects.argoproj.io}
spec:
  group: argoproj.io
  names: {kind: AppProject, plural: appprojects}
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: argocd-cm, namespace: argocd, labels: {app.kubernetes.io/part-of: argocd}}
---
apiVersion: v1
kind: Secret
metadata: {name: argocd-secret, namespace: argocd, labels: {app.kubernetes.io/part-of: argocd}}
stringData: {server.secretkey: key-of-the-test}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: argocd}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: argocd}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: controller, namespace: argocd}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: argocd}
spec:
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      serviceAccountName: controller
      nodeSelector: {kubernetes.io/hostname: second}
      containers:
      - name: controller
        image: 127.0.0.1:5055/argocd:test
        # It polls git every five seconds, instead of every few minutes.
        command: [argocd, --repo-server=repositories:8081, --redis=repositories:6379, --app-resync=5, --app-resync-jitter=0]
        env: [{name: ARGOCD_BINARY_NAME, value: argocd-application-controller}]
        readinessProbe: {httpGet: {path: /healthz, port: 8082}, periodSeconds: 1}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: repositories, namespace: argocd}
spec:
  selector: {matchLabels: {app: repositories}}
  template:
    metadata: {labels: {app: repositories}}
    spec:
      nodeSelector: {kubernetes.io/hostname: first}
      containers:
      - name: server
        image: 127.0.0.1:5055/argocd:test
        command: [argocd, --redis=127.0.0.1:6379, --revision-cache-expiration=1s]
        env:
        - {name: ARGOCD_BINARY_NAME, value: argocd-repo-server}
        - {name: ARGOCD_GPG_ENABLED, value: "false"}
        readinessProbe: {tcpSocket: {port: 8081}, periodSeconds: 1}
      - name: cache
        image: 127.0.0.1:5055/redis:test
        command: [redis-server, --protected-mode, "no", --save, ""]
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: repositories, namespace: argocd}
spec:
  selector: {app: repositories}
  ports: [{name: server, port: 8081}, {name: cache, port: 6379}]
