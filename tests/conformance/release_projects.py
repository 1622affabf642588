"""Builds the files of the projects that the suite `releases` deploys.

A service is a dictionary of Compose keys, so `|` adds a key. Every server reports its version in the header
`X-Version`. YAML files are written as JSON, because the tests in CI have no PyYAML.
"""

import json
from typing import Any

from release_images import GUNICORN, NGINX, NODE, POSTGRES

Service = dict[str, Any]
# The text of each file, by its name.
Project = dict[str, str]
# The response for each path, with `*` for all other paths. Without `*`, those get 404.
Routes = dict[str, int | str]

OLD = "old"
NEW = "new"
# Each row has its own name, which replaces this placeholder in files, options, requests and expected texts.
NAME = "@NAME@"
HOST = f"{NAME}.localhost"
PORT = 8000
# `compose` moves the value of this key to a file.
NGINX_CONF = "nginx.conf"

ALL_OK: Routes = {"*": 200}
VOLUME: Service = {"volumes": ["uploads:/uploads"]}
START_FIRST: Service = VOLUME | {"deploy": {"update_config": {"order": "start-first"}}}
# The service has no hostname.
INTERNAL: Service = {"x-steersman": None, "expose": [PORT]}


def site(host: str = HOST, port: int = PORT, **keys: str) -> Service:
    return {"x-steersman": {"host": host, "port": port, **keys}}


def healthcheck(path: str = "/up", **keys: object) -> Service:
    test = ["CMD", "wget", "-qO-", f"http://127.0.0.1:{PORT}{path}"]
    return {"healthcheck": {"test": test, "interval": "3s", "timeout": "20s", "retries": 20, **keys}}


def nginx(version: str, directives: str = "return 200;", listen: int | str = PORT) -> Service:
    """Returns nginx with these directives for all paths except `/up`, which always succeeds."""
    lines = (f"listen {listen};", f"add_header X-Version {version} always;", "location = /up { return 200; }")
    settings = "\n".join(("server {", *lines, f"location / {{ {directives} }}", "}\n"))
    return {"image": NGINX, "restart": "always", NGINX_CONF: settings} | site()


def environment(version: str, routes: Routes, variables: dict[str, object]) -> dict[str, str]:
    return {"VERSION": version, "ROUTES": json.dumps(routes)} | {name: str(it) for name, it in variables.items()}


def gunicorn(version: str, routes: Routes = ALL_OK, *flags: str, **variables: object) -> Service:
    """Returns gunicorn with further flags. A route is a status or `hang`.

    IMPORT_DELAY is the application's load time in seconds. ALLOWED_HOST and REQUIRE_HTTPS reject other requests, as
    Django does. Each request writes a file to the directory UPLOADS.
    """
    bind = [] if any(flag.startswith("--bind") for flag in flags) else [f"--bind=0.0.0.0:{PORT}"]
    command = [*bind, *flags, "shop:application"]
    keys = {"image": GUNICORN, "restart": "always", "command": command}
    return keys | {"environment": environment(version, routes, variables)} | site()


def node(version: str, routes: Routes = ALL_OK, **variables: object) -> Service:
    """Returns Node.js. A route is a status, or one of the actions in `server.js`, such as `redirect /login`.

    It listens on BIND and PORT after START_DELAY seconds, and then returns 503 for WARM_UP seconds. METRICS_PORT opens
    immediately. WEBSOCKET accepts WebSockets on all paths, and CRASH_AFTER ends the process after so many seconds.
    """
    keys = {"image": NODE, "restart": "always"}
    return keys | {"environment": environment(version, routes, {"PORT": PORT, **variables})} | site()


def postgres(image: str = POSTGRES) -> Service:
    return {
        "image": image,
        "restart": "always",
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "volumes": ["data:/var/lib/postgresql/data"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "3s", "timeout": "20s", "retries": 60},
    }


def script(text: str) -> Service:
    """Returns a service without a port, such as a worker or a migration."""
    return {"image": NGINX, "init": True, "command": ["sh", "-c", text], "stop_signal": "SIGTERM"}


def worker(text: str) -> Service:
    """Returns a script that is restarted whenever it exits."""
    return script(text) | {"restart": "unless-stopped"}


def compose(web: Service, **others: Service) -> Project:
    files: Project = {}
    services, configs, volumes = {}, {}, dict[str, object]()
    for name, keys in {"web": web, **others}.items():
        services[name] = service = {key: value for key, value in keys.items() if value is not None}
        if NGINX_CONF in service:
            files[f"{name}.conf"] = service.pop(NGINX_CONF)
            configs[name] = {"file": f"./{name}.conf"}
            service["configs"] = [{"source": name, "target": "/etc/nginx/conf.d/default.conf"}]
        volumes |= {mount.partition(":")[0]: {} for mount in service.get("volumes", [])}
    document = {"name": NAME, "services": services, "configs": configs, "volumes": volumes}
    return files | {"compose.yaml": json.dumps({key: it for key, it in document.items() if it}, indent=2)}


def deployment(web: Service, labels: dict[str, str], replicas: int) -> dict[str, Any]:
    container = {
        "name": "web",
        "image": web["image"],
        "args": web.get("command", []),
        "env": [{"name": name, "value": value} for name, value in web["environment"].items()],
        "ports": [{"name": "http", "containerPort": int(web["environment"].get("PORT", PORT))}],
    }
    template = {"metadata": {"labels": {"app": "web"} | labels}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


def kubernetes_service(name: str = "web", target_port: int | str = PORT, **selector: str) -> dict[str, Any]:
    spec = {"selector": {"app": "web"} | selector, "ports": [{"port": 80, "targetPort": target_port}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def ingress(
    annotations: dict[str, str] | None = None,
    *,
    hosts: tuple[str, ...] = (HOST,),
    path: str = "/",
    backend: str = "web",
    port: int = 80,
) -> dict[str, Any]:
    """An annotation without a prefix is one of ingress-nginx."""
    prefix = "nginx.ingress.kubernetes.io/"
    prefixed = {key if "/" in key else prefix + key: value for key, value in (annotations or {}).items()}
    route = {"path": path, "pathType": "Prefix", "backend": {"service": {"name": backend, "port": {"number": port}}}}
    spec = {"tls": [{"hosts": hosts}], "rules": [{"host": host, "http": {"paths": [route]}} for host in hosts]}
    metadata = {"name": "web", "annotations": prefixed}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}


def manifests(
    web: Service, *replacements: dict[str, Any], labels: dict[str, str] | None = None, replicas: int = 1
) -> Project:
    """Returns a Deployment of gunicorn or Node.js, a Service and an Ingress. A replacement overrides its kind."""
    objects = (deployment(web, labels or {}, replicas), kubernetes_service(), ingress(), *replacements)
    return {f"{item['kind'].lower()}.yaml": json.dumps(item, indent=2) for item in objects}
