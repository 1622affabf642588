resources: [web.yaml]
configMapGenerator:
  - {name: settings, literals: [level=debug]}
