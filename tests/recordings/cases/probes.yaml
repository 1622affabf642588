apiVersion: v1
kind: Namespace
metadata:
  name: path-returns-404
  annotations:
    reason: ReadinessProbe
    cause: /healthz, 404
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    readinessProbe: {httpGet: {path: /healthz, port: 80}}

---
apiVersion: v1
kind: Namespace
metadata:
  name: readiness-on-another-port
  annotations:
    reason: ReadinessProbe
    cause: 8080, refused
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    ports: [{containerPort: 80}]
    readinessProbe: {tcpSocket: {port: 8080}}

---
# The program ends with the code 0 when the kubelet stops it.
apiVersion: v1
kind: Namespace
metadata:
  name: liveness-on-another-port
  annotations:
    reason: LivenessProbe
    cause: 8080, refused
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: registry.example/web:1
        ports: [{containerPort: 80}]
        livenessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 5}

---
# The readiness probe uses up the kubelet's allowance of Events for the pod.
apiVersion: v1
kind: Namespace
metadata:
  name: liveness-and-readiness
  annotations:
    reason: LivenessProbe
    cause: liveness, 8080
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    ports: [{containerPort: 80}]
    livenessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 5}
    readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 2}

---
# The program ignores its stop signal.
apiVersion: v1
kind: Namespace
metadata:
  name: liveness-kills
  annotations:
    reason: LivenessProbe
    cause: liveness, /healthy
    due: 15m
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['exec sleep 1d']
    livenessProbe: {exec: {command: [cat, /healthy]}, periodSeconds: 5}

---
apiVersion: v1
kind: Namespace
metadata:
  name: liveness-times-out
  annotations:
    reason: LivenessProbe
    cause: liveness, /cgi-bin/slow
    remedy: timeoutSeconds
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    livenessProbe: {httpGet: {path: /cgi-bin/slow, port: 80}, periodSeconds: 5}

---
apiVersion: v1
kind: Namespace
metadata:
  name: liveness-below-its-threshold
  annotations:
    reason: LivenessProbe
    cause: liveness
    severity: Warning
    scope: object
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['exec sleep 1d']
    livenessProbe: {exec: {command: ['false']}, failureThreshold: 500}

---
apiVersion: v1
kind: Namespace
metadata:
  name: startup-is-too-slow
  annotations:
    reason: StartupProbe
    cause: startup, refused
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: main
    image: registry.example/web:1
    args: ['echo loading; sleep 120; exec serve']
    startupProbe: {tcpSocket: {port: 80}, periodSeconds: 5}

---
# The probe fails too, but the program ends before the third failure.
apiVersion: v1
kind: Namespace
metadata:
  name: crash-beside-a-probe
  annotations:
    reason: Crashed
    cause: index is corrupt
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['sleep 12; echo index is corrupt; exit 1']
    livenessProbe: {tcpSocket: {port: 80}}

---
apiVersion: v1
kind: Namespace
metadata:
  name: readiness-gate
  annotations:
    reason: ReadinessGate
    cause: example.com/registered
    due: 15m
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  readinessGates: [{conditionType: example.com/registered}]
  containers:
  - name: main
    image: registry.example/web:1
