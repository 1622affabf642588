global: {registry: example.com}
cache: {enabled: true, size: 100Mi}
