apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: cakes.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Cake, plural: cakes}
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
              properties:
                flavour: {type: string, enum: [plain, lemon]}
                layers: {type: integer, default: 2}
