image: {registry: docker.io, repository: library/redis, tag: "7"}
podSecurityContext: {fsGroup: 1001, fsGroupChangePolicy: Always, sysctls: [], supplementalGroups: []}
containerSecurityContext:
  runAsUser: 1001
  runAsGroup: 1001
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
  seLinuxOptions: {}
