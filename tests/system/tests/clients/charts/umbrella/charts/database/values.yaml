replicas: 1
size: 1Gi
