# As charts render: a custom resource before its definition, and namespaces on cluster-scoped objects.
apiVersion: shop.example.com/v1
kind: Coupon
metadata: {name: spring}
spec: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: coupons.shop.example.com}
spec:
  group: shop.example.com
  scope: Namespaced
  names: {kind: Coupon, plural: coupons}
  versions:
    - name: v1
      served: true
      storage: true
      additionalPrinterColumns: [{name: Percent, type: integer, jsonPath: .spec.percent}]
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: {type: object, properties: {percent: {type: integer, default: 10}}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: shop}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "shop:reader", namespace: default}
rules: [{apiGroups: [shop.example.com], resources: [coupons], verbs: [get, list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "shop:reader"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "shop:reader"}
subjects: [{kind: ServiceAccount, name: shop, namespace: default}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: shop}
spec: {podSelector: {}, ingress: [{ports: [{port: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec: {type: ExternalName, externalName: database.example.com}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      serviceAccountName: shop
      containers: [{name: main, image: "shop:1"}]
