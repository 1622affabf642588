# Traefik on the first host, in front of nginx on both.
apiVersion: v1
kind: Namespace
metadata: {name: other}
---
# It has the labels and the port of `web`, and would respond if both hosts used the same addresses.
apiVersion: v1
kind: Pod
metadata: {name: bystander, namespace: other, labels: {app: web}}
spec:
  nodeName: first
  containers:
  - name: nginx
    image: 127.0.0.1:5055/nginx:test
    readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        labelSelector: {matchLabels: {app: web}}
        matchLabelKeys: [pod-template-hash]
      # Without `preStop`, and nginx ends at once on SIGTERM: only draining saves the requests.
      containers:
      - name: nginx
        image: 127.0.0.1:5055/nginx:test
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{name: http, port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: traefik}
spec: {controller: traefik.io/ingress-controller}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  ingressClassName: traefik
  rules:
  - host: web.test
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: traefik}
rules:
- apiGroups: ["", discovery.k8s.io, networking.k8s.io]
  resources: [endpointslices, ingressclasses, ingresses, nodes, secrets, services]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik}
subjects: [{kind: ServiceAccount, name: traefik, namespace: default}]
---
apiVersion: v1
kind: Pod
metadata: {name: traefik, labels: {app: traefik}}
spec:
  nodeName: first
  serviceAccountName: traefik
  containers:
  - name: traefik
    image: 127.0.0.1:5055/traefik:test
    args:
    - --entrypoints.web.address=:8000
    - --providers.kubernetesingress
    - --global.checknewversion=false
    - --accesslog
    - --accesslog.filters.statuscodes=400-599
    readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: traefik}
spec:
  type: LoadBalancer
  selector: {app: traefik}
  ports: [{port: 80, targetPort: 8000}]
