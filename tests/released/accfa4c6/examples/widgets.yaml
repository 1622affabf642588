# A custom resource with a schema, a default, a rule and a printer column.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: widgets.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}
      additionalPrinterColumns:
        - {name: Size, type: integer, jsonPath: .spec.size}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                size: {type: integer, default: 1, minimum: 0, description: Number of parts.}
                limit: {type: integer, default: 10}
              x-kubernetes-validations:
                - {rule: self.size <= self.limit, message: size must not exceed limit}
            status:
              type: object
              properties:
                size: {type: integer}
