replicas: 1
flavour: plain
ingress: true
# Exit code of the Job that runs before an install or an upgrade.
migrationExitCode: 0
