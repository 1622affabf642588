apiVersion: v1
kind: ConfigMap
metadata: {name: counter}
data:
  app.py: |
    import os, signal, socket, sys
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    server = socket.create_server(('', 8000))
    while True:
        with server.accept()[0] as client:
            if not client.recv(4096):
                continue
            with socket.create_connection((os.environb[b'REDIS_HOST'], 6379)) as redis:
                redis.sendall(b'INCR visits\r\n')
                client.sendall(b'HTTP/1.0 200 OK\r\n\r\nvisit ' + redis.recv(99)[1:])
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: counter}
spec:
  selector: {matchLabels: {app: counter}}
  template:
    metadata: {labels: {app: counter}}
    spec:
      initContainers:
        - name: wait-for-redis
          image: busybox:1
          command: [sh, -c, "until echo PING | nc redis-master 6379 | grep PONG; do sleep 1; done"]
      containers:
        - name: app
          image: python:3
          command: [python3, /app/app.py]
          env: [{name: REDIS_HOST, value: redis-master}]
          readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}
          volumeMounts: [{name: app, mountPath: /app}]
      volumes: [{name: app, configMap: {name: counter}}]
---
apiVersion: v1
kind: Service
metadata: {name: counter}
spec:
  selector: {app: counter}
  ports: [{port: 8000}]
