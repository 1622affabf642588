apiVersion: v1
kind: ConfigMap
metadata: {name: pages}
data: {index.html: <h1>Books</h1>}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: busybox:1
          command: [httpd, -f, -p, "9000", -h, /srv]
          ports: [{containerPort: 9000}]
          volumeMounts: [{name: pages, mountPath: /srv/books}]
      volumes: [{name: pages, configMap: {name: pages}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 9000}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shelf}
spec:
  parentRefs: [{name: public, namespace: default, sectionName: http}]
  hostnames: ["@HOST@"]
  rules:
    - matches: [{path: {type: PathPrefix, value: /catalog}, method: GET}]
      filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /books}}}]
      backendRefs: [{name: web, port: 80, weight: 1}]
