# A hub that starts a pod with a claim for each user. As in JupyterHub's chart, a kube-scheduler of its own places these
# pods. It has only the default roles.
apiVersion: v1
kind: ServiceAccount
metadata: {name: user-scheduler}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: user-scheduler}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:kube-scheduler"}
subjects: [{kind: ServiceAccount, name: user-scheduler, namespace: default}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: user-scheduler-volumes}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:volume-scheduler"}
subjects: [{kind: ServiceAccount, name: user-scheduler, namespace: default}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: user-scheduler}
data:
  config.yaml: |
    apiVersion: kubescheduler.config.k8s.io/v1
    kind: KubeSchedulerConfiguration
    profiles: [{schedulerName: user-scheduler}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: user-scheduler}
spec:
  selector: {matchLabels: {app: user-scheduler}}
  template:
    metadata: {labels: {app: user-scheduler}}
    spec:
      serviceAccountName: user-scheduler
      volumes: [{name: config, configMap: {name: user-scheduler}}]
      containers:
      - name: scheduler
        image: 127.0.0.1:5055/kube-scheduler:test
        args: [--config=/config/config.yaml, --authentication-skip-lookup]
        volumeMounts: [{name: config, mountPath: /config}]
        readinessProbe: {httpGet: {scheme: HTTPS, port: 10259, path: /readyz}, periodSeconds: 1}
---
# Pulls the users' image to each host ahead of them.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: puller}
spec:
  selector: {matchLabels: {app: puller}}
  template:
    metadata: {labels: {app: puller}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: pause, image: "127.0.0.1:5055/jupyterhub:test", command: [sleep, inf]}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: hub}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: hub}
rules:
- {apiGroups: [""], resources: [persistentvolumeclaims, pods], verbs: [create, delete, get, list, watch]}
- {apiGroups: [""], resources: [events], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: hub}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: hub}
subjects: [{kind: ServiceAccount, name: hub}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: hub}
data:
  jupyterhub_config.py: |
    c.JupyterHub.hub_bind_url = "http://0.0.0.0:8081"
    c.JupyterHub.hub_connect_url = "http://hub:8081"
    c.JupyterHub.authenticator_class = "null"
    c.Authenticator.allowed_users = {"ann", "bob"}
    c.JupyterHub.services = [{"name": "test", "api_token": "token-of-the-test"}]
    c.JupyterHub.load_roles = [{"name": "test", "services": ["test"], "scopes": ["admin:servers", "access:servers"]}]
    c.ConfigurableHTTPProxy.command = ["python3", "/opt/python/bin/configurable-http-proxy"]
    c.JupyterHub.spawner_class = "kubespawner.KubeSpawner"
    c.KubeSpawner.image = "127.0.0.1:5055/jupyterhub:test"
    c.KubeSpawner.cmd = ["/opt/python/bin/jupyterhub-singleuser"]
    c.KubeSpawner.start_timeout = 300
    c.KubeSpawner.http_timeout = 180
    c.KubeSpawner.scheduler_name = "user-scheduler"
    c.KubeSpawner.pod_anti_affinity_required = [
        {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "jupyterhub"}}}
    ]
    c.KubeSpawner.uid = 65534
    c.KubeSpawner.fs_gid = 65534
    c.KubeSpawner.environment = {"HOME": "/home/user"}
    c.KubeSpawner.working_dir = "/home/user"
    c.KubeSpawner.storage_pvc_ensure = True
    c.KubeSpawner.storage_capacity = "1Gi"
    c.KubeSpawner.volumes = [{"name": "home", "persistentVolumeClaim": {"claimName": "{pvc_name}"}}]
    c.KubeSpawner.volume_mounts = [{"name": "home", "mountPath": "/home/user"}]
---
apiVersion: v1
kind: Service
metadata: {name: hub}
spec:
  selector: {app: hub}
  ports: [{name: proxy, port: 8000}, {name: hub, port: 8081}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hub}
spec:
  selector: {matchLabels: {app: hub}}
  template:
    metadata: {labels: {app: hub}}
    spec:
      serviceAccountName: hub
      volumes: [{name: config, configMap: {name: hub}}]
      containers:
      - name: hub
        image: 127.0.0.1:5055/jupyterhub:test
        args: [-m, jupyterhub, --config=/config/jupyterhub_config.py]
        workingDir: /tmp
        volumeMounts: [{name: config, mountPath: /config}]
        readinessProbe: {httpGet: {port: 8081, path: /hub/health}, periodSeconds: 1, timeoutSeconds: 10}
