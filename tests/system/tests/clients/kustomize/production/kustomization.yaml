resources: [../base]
replicas: [{name: web, count: 2}]
images: [{name: example.com/web, newTag: "2"}]
configMapGenerator:
  - {name: settings, behavior: merge, literals: [level=warn]}
