apiVersion: v1
kind: Namespace
metadata:
  name: misspelt-config-map
  annotations:
    reason: NotFound
    cause: configmap/setings
    remedy: settings
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {app.conf: safe}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    envFrom: [{configMapRef: {name: setings}}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: misspelt-key
  annotations:
    reason: KeyNotFound
    cause: secret/db, db-password
    remedy: DB_PASSWORD
---
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {DB_PASSWORD: example}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: db-password}}}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: missing-secret-of-a-volume
  annotations:
    reason: NotFound
    cause: secret/tls, volume data
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, secret: {secretName: tls}}]
  containers:
  - name: main
    image: registry.example/web:1
    volumeMounts: [{name: data, mountPath: /data}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: missing-key-of-a-volume
  annotations:
    reason: KeyNotFound
    cause: configmap/settings, app.cnf
    remedy: app.conf
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {app.conf: safe}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, configMap: {name: settings, items: [{key: app.cnf, path: app.conf}]}}]
  containers:
  - name: main
    image: registry.example/web:1
    volumeMounts: [{name: data, mountPath: /data}]
