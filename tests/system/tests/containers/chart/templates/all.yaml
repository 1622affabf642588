{{- $image := printf "%s/%s:%s" .Values.image.registry .Values.image.repository .Values.image.tag }}
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}-scripts}
data:
  start.sh: |
    #!/bin/sh
    echo 'appendonly yes' > /opt/cache/etc/redis.conf
    exec redis-server /opt/cache/etc/redis.conf --protected-mode no --pidfile /tmp/pid
---
apiVersion: v1
kind: Service
metadata: {name: {{ .Release.Name }}}
spec:
  selector: {app: {{ .Release.Name }}}
  ports: [{port: 6379, targetPort: redis}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ .Release.Name }}}
spec:
  serviceName: {{ .Release.Name }}
  selector: {matchLabels: {app: {{ .Release.Name }}}}
  template:
    metadata: {labels: {app: {{ .Release.Name }}}}
    spec:
      automountServiceAccountToken: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      containers:
        - name: redis
          image: {{ $image }}
          command: [/scripts/start.sh]
          securityContext: {{- toYaml .Values.containerSecurityContext | nindent 12 }}
          ports: [{name: redis, containerPort: 6379}]
          readinessProbe: {exec: {command: [redis-cli, ping]}, periodSeconds: 1, timeoutSeconds: 10}
          resources: {limits: {cpu: 500m, memory: 192Mi}}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: data, mountPath: /data}
            - {name: empty-dir, mountPath: /opt/cache/etc, subPath: app-conf-dir}
            - {name: empty-dir, mountPath: /tmp, subPath: tmp-dir}
      volumes:
        - {name: scripts, configMap: {name: {{ .Release.Name }}-scripts, defaultMode: 0755}}
        - {name: empty-dir, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  annotations: {helm.sh/hook: test}
spec:
  restartPolicy: OnFailure
  containers:
    - name: test
      image: {{ $image }}
      command: [sh, -c, "redis-cli -h {{ .Release.Name }} set key value | grep OK"]
      securityContext: {{- toYaml .Values.containerSecurityContext | nindent 8 }}
