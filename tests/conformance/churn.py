"""The workload of the soak. Each round replaces pods, and uses names that no earlier round had."""

from typing import Any

IMAGE = "busybox:soak"
# Each server responds with its name.
SERVE = "hostname > /tmp/index.html; echo started; exec httpd -f -p 8080 -h /tmp"

Object = dict[str, Any]


def manifest(version: str, kind: str, name: str, namespace: str | None = None, **fields: object) -> Object:
    metadata = {"name": name, "namespace": namespace} if namespace else {"name": name}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def template(app: str, script: str, container: Object, **spec: object) -> Object:
    main = {"name": "main", "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", script], **container}
    pod = {"containers": [main], "terminationGracePeriodSeconds": 1, **spec}
    return {"metadata": {"labels": {"app": app}}, "spec": pod}


def server(app: str, container: Object, **spec: object) -> Object:
    probe = {"httpGet": {"port": 8080}, "periodSeconds": 2}
    resources = {"limits": {"memory": "64Mi"}}
    return template(app, SERVE, {"readinessProbe": probe, "resources": resources, **container}, **spec)


def exposed(app: str, namespace: str, host: str) -> list[Object]:
    """Returns a Service and an Ingress for the pods of an application."""
    service = {"selector": {"app": app}, "ports": [{"port": 80, "targetPort": 8080}]}
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": app, "port": {"number": 80}}}}
    ingress = {"rules": [{"host": host, "http": {"paths": [path]}}]}
    return [
        manifest("v1", "Service", app, namespace, spec=service),
        manifest("networking.k8s.io/v1", "Ingress", app, namespace, spec=ingress),
    ]


def rollout(number: int) -> list[Object]:
    """Returns a Deployment on all hosts, whose pods differ from those of the round before."""
    selector = {"matchLabels": {"app": "web"}}
    version = {"round": str(number)}
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}
    pods = server(
        "web",
        {"env": [{"name": "ROUND", "value": str(number)}]},
        topologySpreadConstraints=[{**spread, "labelSelector": {"matchLabels": version}}],
    )
    pods["metadata"]["labels"].update(version)
    strategy = {"rollingUpdate": {"maxSurge": 3, "maxUnavailable": 0}}
    spec = {"replicas": 3, "revisionHistoryLimit": 2, "selector": selector, "strategy": strategy, "template": pods}
    return [manifest("apps/v1", "Deployment", "web", "default", spec=spec), *exposed("web", "default", "web.test")]


def namespace_of(number: int) -> str:
    return f"round-{number}"


def tenant(number: int, node: str) -> list[Object]:
    """Returns a namespace with a database that has volumes and a NetworkPolicy, and a Job that calls both servers."""
    namespace = namespace_of(number)
    volumes = [
        {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "settings", "configMap": {"name": "settings"}},
        {"name": "password", "secret": {"secretName": "password"}},
        {"name": "scratch", "emptyDir": {"medium": "Memory"}},
    ]
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    selector = {"matchLabels": {"app": "db"}}
    on_node = {"kubernetes.io/hostname": node}
    pods = server("db", {"volumeMounts": mounts}, volumes=volumes, nodeSelector=on_node)
    database = {"serviceName": "db", "selector": selector, "template": pods}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    policy = {"podSelector": selector, "ingress": [{"ports": [{"port": 8080}]}]}
    calls = "until timeout 2 wget -qO- db && timeout 2 wget -qO- web.default; do sleep 1; done"
    job = {"template": template("job", calls, {}, restartPolicy="Never", nodeSelector=on_node)}
    return [
        manifest("v1", "Namespace", namespace),
        manifest("v1", "ConfigMap", "settings", namespace, data={"round": str(number)}),
        manifest("v1", "Secret", "password", namespace, stringData={"password": str(number)}),
        manifest("v1", "PersistentVolumeClaim", "data", namespace, spec=claim),
        manifest("apps/v1", "StatefulSet", "db", namespace, spec=database),
        *exposed("db", namespace, f"{namespace}.test"),
        manifest("networking.k8s.io/v1", "NetworkPolicy", "db", namespace, spec=policy),
        manifest("batch/v1", "Job", "job", namespace, spec=job),
    ]


def objects(number: int, node: str) -> Object:
    """Returns everything that a round applies. The pods of its namespace run on `node`."""
    return {"apiVersion": "v1", "kind": "List", "items": [*rollout(number), *tenant(number, node)]}


def project(number: int) -> Object:
    """Returns a Compose file whose site differs from that of the round before."""
    web = {
        "image": IMAGE,
        "command": ["sh", "-c", SERVE],
        "environment": {"ROUND": str(number)},
        "restart": "always",
        "stop_grace_period": "1s",
        "x-steersman": {"host": "shop.localhost", "port": 8080},
    }
    return {"name": "shop", "services": {"web": web}}


def batch(number: int) -> Object:
    """Returns a Job with ten short-lived pods, which is deleted when it finishes."""
    pods = template("batch", "hostname", {}, restartPolicy="Never")
    spec = {"completions": 10, "parallelism": 5, "ttlSecondsAfterFinished": 0, "template": pods}
    return manifest("batch/v1", "Job", f"batch-{number}", "default", spec=spec)
