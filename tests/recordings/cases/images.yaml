apiVersion: v1
kind: Namespace
metadata:
  name: wrong-tag
  annotations:
    reason: ImageNotFound
    cause: web:2.O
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
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    spec:
      containers:
      - name: main
        image: registry.example/web:2.O

---
apiVersion: v1
kind: Namespace
metadata:
  name: registry-refuses-connections
  annotations:
    reason: RegistryUnreachable
    cause: cannot be reached
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: 192.0.2.10:5999/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: untrusted-registry
  annotations:
    reason: RegistryCertificate
    cause: not trusted
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: 192.0.2.10:6443/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: private-image
  annotations:
    reason: ImageAccessDenied
    cause: denies access
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: private.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: rate-limit
  annotations:
    reason: RegistryRateLimit
    cause: rate
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: busy.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: other-platform
  annotations:
    reason: ImagePlatform
    cause: platform
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/mainframe:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: invalid-name
  annotations:
    reason: InvalidImageName
    cause: Web:1
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/Web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: misspelt-pull-secret
  annotations:
    reason: NotFound
    cause: secret/regsitry
    remedy: mean registry
---
apiVersion: v1
kind: Secret
metadata: {name: registry}
type: kubernetes.io/dockerconfigjson
stringData: {.dockerconfigjson: '{"auths": {}}'}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  imagePullSecrets: [{name: regsitry}]
  containers:
  - name: main
    image: private.example/web:1

---
apiVersion: v1
kind: Namespace
metadata:
  name: never-pulled
  annotations:
    reason: ErrImageNeverPull
    cause: web:3, Never
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: main
    image: registry.example/web:3
    imagePullPolicy: Never
