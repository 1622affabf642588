apiVersion: v1
kind: Namespace
metadata:
  name: crash-after-a-change
  annotations:
    reason: Crashed
    cause: code 1, unknown mode fast
    remedy: rollout undo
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
        args: ['[ -z "$MODE" ] && exec serve; echo starting; echo "FATAL: unknown mode $MODE"; exit 1']
        readinessProbe: {httpGet: {path: /, port: 80}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    spec:
      containers:
      - name: main
        image: registry.example/web:1
        args: ['[ -z "$MODE" ] && exec serve; echo starting; echo "FATAL: unknown mode $MODE"; exit 1']
        readinessProbe: {httpGet: {path: /, port: 80}}
        env: [{name: MODE, value: fast}]

---
apiVersion: v1
kind: Namespace
metadata:
  name: silent-crash
  annotations:
    reason: Crashed
    cause: code 3
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['exit 3']

---
apiVersion: v1
kind: Namespace
metadata:
  name: program-ends-at-once
  annotations:
    reason: Completed
    cause: without an error
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['echo done']

---
apiVersion: v1
kind: Namespace
metadata:
  name: error-with-code-zero
  annotations:
    reason: Completed
    cause: MODE is not set
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['echo ERROR: variable MODE is not set']

---
apiVersion: v1
kind: Namespace
metadata:
  name: memory-limit
  annotations:
    reason: OOMKilled
    cause: limit, 32Mi
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['sleep 2; exec dd if=/dev/zero of=/dev/null bs=64M count=1']
    resources: {limits: {memory: 32Mi}}

---
apiVersion: v1
kind: Namespace
metadata:
  name: memory-in-thousandths
  annotations:
    reason: MemoryLimitTooLow
    cause: 128m
    remedy: 128Mi
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    resources: {limits: {memory: 128m}}

---
apiVersion: v1
kind: Namespace
metadata:
  name: segmentation-fault
  annotations:
    reason: Killed
    cause: segmentation fault
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    args: ['timeout -s SEGV 1 sleep 5; exit $?']

---
apiVersion: v1
kind: Namespace
metadata:
  name: missing-program
  annotations:
    reason: CommandFailed
    cause: server, not found
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    command: [server]

---
apiVersion: v1
kind: Namespace
metadata:
  name: other-architecture
  annotations:
    reason: ExecFormat
    cause: exec format error
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    command: [foreign]

---
apiVersion: v1
kind: Namespace
metadata:
  name: root-is-forbidden
  annotations:
    reason: CreateContainerConfigError
    cause: root
    remedy: runAsUser
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    securityContext: {runAsNonRoot: true}

---
apiVersion: v1
kind: Namespace
metadata:
  name: init-container-fails
  annotations:
    reason: Crashed
    cause: init container migrate, orders
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  initContainers:
  - name: migrate
    image: registry.example/web:1
    args: ['echo ERROR: relation orders does not exist; exit 2']
  containers:
  - name: main
    image: registry.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: init-container-hangs
  annotations:
    reason: InitRunning
    cause: init container wait
    severity: Warning
    due: 15m
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  initContainers:
  - name: wait
    image: registry.example/web:1
    args: ['echo waiting for the lock; sleep 1d']
  containers:
  - name: main
    image: registry.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: hook-fails
  annotations:
    reason: FailedPostStartHook
    cause: postStart
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:1
    lifecycle: {postStart: {exec: {command: [sh, -c, 'sleep 1; cat /seed.sql']}}}

---
apiVersion: v1
kind: Namespace
metadata:
  name: forbidden-sysctl
  annotations:
    reason: SysctlForbidden
    cause: net.core.somaxconn
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  securityContext: {sysctls: [{name: net.core.somaxconn, value: '1024'}]}
  containers:
  - name: main
    image: registry.example/web:1
