# A shop with two tiers. `shop-web` calls `shop-api`, whose address is in the environment variables
# SHOP_API_SERVICE_HOST and SHOP_API_SERVICE_PORT.
#
#   steer up -f docs/examples/shop.yaml
#
# The Services come first: containers get variables only for Services that exist when they start.
apiVersion: v1
kind: Service
metadata:
  name: shop-api
  labels: {app: shop, tier: api}
spec:
  selector: {app: shop, tier: api}
  ports:
    - name: http
      port: 8080
      targetPort: http
      appProtocol: http
---
apiVersion: v1
kind: Service
metadata:
  name: shop-web
  labels: {app: shop, tier: web}
spec:
  selector: {app: shop, tier: web}
  ports:
    - name: http
      port: 8080
      targetPort: http
      appProtocol: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-api
  labels: {app: shop, tier: api}
spec:
  replicas: 3
  selector:
    matchLabels: {app: shop, tier: api}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {app: shop, tier: api}
    spec:
      runtimeClassName: process
      containers:
        - name: api
          command: [steer, example, http]
          args: ["--port", "8080", "--version", v1]
          ports:
            - name: http
              containerPort: 8080
          resources:
            requests: {cpu: 50m, memory: 16Mi}
            limits: {memory: 64Mi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-web
  labels: {app: shop, tier: web}
spec:
  replicas: 3
  selector:
    matchLabels: {app: shop, tier: web}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {app: shop, tier: web}
    spec:
      runtimeClassName: process
      containers:
        - name: web
          command: [steer, example, http]
          args:
            - "--port"
            - "8080"
            - "--version"
            - v1
            - "--upstream"
            - $(SHOP_API_SERVICE_HOST):$(SHOP_API_SERVICE_PORT)
          ports:
            - name: http
              containerPort: 8080
          resources:
            requests: {cpu: 50m, memory: 16Mi}
            limits: {memory: 64Mi}
---
# https://shop.localhost, with a certificate of the cluster's own authority.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  labels: {app: shop}
spec:
  tls:
    - hosts: [shop.localhost]
  rules:
    - host: shop.localhost
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: shop-web
                port: {name: http}
