apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pizzas.example.com
  annotations: {helm.sh/resource-policy: keep}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Pizza, plural: pizzas}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [size, topping]
              properties: {size: {type: integer}, topping: {type: string}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-edit
  labels: {rbac.authorization.k8s.io/aggregate-to-edit: "true"}
rules:
  - {apiGroups: [example.com], resources: [pizzas], verbs: ["*"]}
