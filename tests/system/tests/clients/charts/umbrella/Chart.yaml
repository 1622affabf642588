apiVersion: v2
name: umbrella
description: An application of subcharts and a library chart, with generated passwords and persistent volumes
version: 0.1.0
dependencies:
  - {name: common, version: 0.1.0}
  - {name: database, version: 0.1.0}
  - {name: database, version: 0.1.0, alias: cache, condition: cache.enabled}
