"""The releases that have to exit with 1 and leave the old version serving."""

from dataclasses import replace
from typing import Any

from cluster import REGISTRY
from release_projects import (
    HOST,
    INTERNAL,
    NEW,
    OLD,
    PORT,
    START_FIRST,
    VOLUME,
    Project,
    Routes,
    compose,
    gunicorn,
    healthcheck,
    ingress,
    kubernetes_service,
    manifests,
    nginx,
    node,
    script,
    site,
    worker,
)
from release_trials import ORDER, PAGE, Row
from release_visitors import WEBSOCKET_HEADERS, Request

# A failing check takes up to 90 seconds by default, so most rows end it earlier.
SHORT = ("--timeout=20s", "--observe=10s")
# A pod that listens on another port is first checked after 30 seconds.
PAST_PORT_WAIT = ("--timeout=45s", "--observe=10s")
DEFAULTS = ()

NGINX = compose(nginx(OLD))
GUNICORN = compose(gunicorn(OLD))
NODE = compose(node(OLD))
SHOP: Routes = {"/": 200, "/up": 200, "/api/orders": 200}
MANIFESTS = manifests(node(OLD, SHOP))
PROXY = nginx(OLD, f"proxy_pass http://api:{PORT}; proxy_hide_header X-Version;") | {"depends_on": ["api"]}
MIGRATED = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
WEBSOCKET = Request("/", 101, headers=WEBSOCKET_HEADERS)
BLOG = f"blog.{HOST}"
POLL = f"while sleep 2; do wget -qO- http://{{host}}:{PORT}/; done"
LOOPBACK = f"127.0.0.1:{PORT}"

GET = f"GET https://{HOST}/"
REFUSED = f"{GET} was refused"
SILENT = f"{GET} got no response"
LOOP = f"{GET} ended in a redirect loop"
FAILED_REQUESTS = rf"\d+ of \d+ requests for {HOST} to service/\S+"
SERVER_ERRORS = f"{FAILED_REQUESTS} got a 5xx status"


def caught(name: str, first: Project, second: Project, *texts: str, **fields: Any) -> Row:
    """Returns a release that has to fail before it receives traffic, so that no visitor notices it."""
    return replace(Row(name, first, second, SHORT, 1, texts), **fields)


def undone(name: str, first: Project, second: Project, *texts: str, **fields: Any) -> Row:
    """Returns a release whose fault visitors may see before it is rolled back."""
    return replace(Row(name, first, second, DEFAULTS, 1, texts, may_lose_requests=True, lead_time=10), **fields)


PORTS = [
    caught("wrong-port", NGINX, compose(nginx(NEW, listen=3000)), REFUSED, options=PAST_PORT_WAIT, visitors=()),
    caught(
        "wrong-port-defaults", NODE, compose(node(NEW, PORT=3000)), f"{REFUSED}.*:3000", options=DEFAULTS, is_admin=True
    ),
    caught("wrong-site-port", NGINX, compose(nginx(NEW) | site(port=8080)), REFUSED, options=PAST_PORT_WAIT),
    caught("loopback", NGINX, compose(nginx(NEW, listen=LOOPBACK)), f"{REFUSED}.*{LOOPBACK}", options=DEFAULTS),
    caught(
        "loopback-healthy",
        compose(gunicorn(OLD) | healthcheck()),
        compose(gunicorn(NEW, SHOP, f"--bind={LOOPBACK}") | healthcheck()),
        f"{REFUSED}.*{LOOPBACK}",
        options=DEFAULTS,
        visitors=(),
    ),
    caught("never-listens", NODE, compose(node(NEW, START_DELAY=3600)), str(PORT), options=PAST_PORT_WAIT),
]

RESPONSES = [
    caught("hangs-defaults", NODE, compose(node(NEW, {"*": "hang"})), SILENT, options=DEFAULTS),
    caught("hangs-on-import", GUNICORN, compose(gunicorn(NEW, IMPORT_DELAY=3600)), SILENT, visitors=()),
    caught("resets-connections", NODE, compose(node(NEW, {"*": "reset"})), GET),
    caught("closes-connections", NGINX, compose(nginx(NEW, "return 444;")), GET),
    caught("speaks-no-http", NODE, compose(node(NEW, {"*": "garbage"})), GET, visitors=()),
    caught(
        "allowed-hosts-defaults",
        GUNICORN,
        compose(gunicorn(NEW, ALLOWED_HOST="localhost")),
        f"{GET} returned 400",
        options=DEFAULTS,
    ),
    caught(
        "wrong-document-root", NGINX, compose(nginx(NEW, "root /srv/missing;")), f"{GET} returned 404", options=DEFAULTS
    ),
    caught("denies-everyone", NGINX, compose(nginx(NEW, "deny all;")), f"{GET} returned 403", visitors=()),
    caught("staging-password", NGINX, compose(nginx(NEW, "return 401;")), f"{GET} returned 401", is_admin=True),
    caught("throttles-everyone", NODE, compose(node(NEW, {"*": 429})), f"{GET} returned 429"),
    caught("dead-upstream", NGINX, compose(nginx(NEW, "proxy_pass http://127.0.0.1:9000;")), f"{GET} returned 502"),
    caught("never-warm", NODE, compose(node(NEW, WARM_UP=3600)), f"{GET} returned 503"),
    caught(
        "errors-but-healthy",
        compose(node(OLD) | healthcheck()),
        compose(node(NEW, {"/up": 200, "*": 500}) | healthcheck()),
        f"{GET} returned 500",
    ),
    caught("https-redirect-loop", NGINX, compose(nginx(NEW, "return 301 https://$host$request_uri;")), LOOP),
    caught("login-redirect-loop", NODE, compose(node(NEW, {"/login": "redirect /", "*": "redirect /login"})), LOOP),
    caught("redirects-to-error", NODE, compose(node(NEW, {"/setup": 500, "*": "redirect /setup"})), GET, "500"),
    caught(
        "login-wall-breaks",
        compose(gunicorn(OLD, {"*": 401})),
        compose(gunicorn(NEW, {"*": 500})),
        f"{GET} returned 500",
        visitors=(Request(status=401),),
        probe=Request(status=401),
    ),
    caught(
        "api-rejects-hostname",
        compose(gunicorn(OLD, {"/api/orders": 200})),
        compose(gunicorn(NEW, {"/api/orders": 200}, ALLOWED_HOST="localhost")),
        f"{GET} returned 400",
        visitors=(ORDER,),
        probe=ORDER,
    ),
    caught(
        "websocket-lost",
        compose(node(OLD, {"*": 426}, WEBSOCKET=1)),
        compose(node(NEW, {"*": 426})),
        GET,
        visitors=(WEBSOCKET,),
        probe=WEBSOCKET,
    ),
    caught(
        "check-path-fails",
        NODE,
        compose(node(NEW, {"/": 200, "*": 500}) | site(check_path="/up")),
        f"{GET}up returned 500",
    ),
    caught(
        "check-path-missing", NODE, compose(node(NEW, SHOP) | site(check_path="/ready")), f"{GET}ready returned 404"
    ),
    caught(
        "three-replicas-fail",
        compose(nginx(OLD) | {"scale": 3}),
        compose(nginx(NEW, "return 500;") | {"scale": 3}),
        f"{GET} returned 500",
    ),
    caught(
        "second-site-fails",
        compose(nginx(OLD), blog=nginx(OLD) | site(BLOG)),
        compose(nginx(OLD), blog=nginx(NEW, "return 404;") | site(BLOG)),
        f"GET https://{BLOG}/ returned 404",
        visitors=(PAGE, Request(host=BLOG)),
        probe=Request(host=BLOG),
    ),
]

STARTS = [
    caught("syntax-error", NGINX, compose(nginx(NEW, "retrun 200;")), 'unknown directive "retrun"', options=DEFAULTS),
    caught("missing-module", GUNICORN, compose(gunicorn(NEW, SHOP, "--worker-class=uvicorn.Worker")), "uvicorn"),
    caught(
        "never-healthy",
        compose(node(OLD) | healthcheck()),
        compose(node(NEW, {"/up": 500, "*": 200}) | healthcheck(retries=3)),
        "health check",
    ),
    caught(
        "migration-fails",
        compose(nginx(OLD) | MIGRATED, migrate=script("true")),
        compose(nginx(NEW) | MIGRATED, migrate=script("echo no such table: baskets; exit 1")),
        "no such table: baskets",
    ),
    caught("missing-tag", NGINX, compose(nginx(NEW) | {"image": f"{REGISTRY}/nginx:1.82"}), "1.82", options=DEFAULTS),
    undone("crashes-later", NODE, compose(node(NEW, CRASH_AFTER=8)), "the connection pool is exhausted"),
    undone("crashes-after-15s", NODE, compose(node(NEW, CRASH_AFTER=15)), "the connection pool is exhausted"),
    undone(
        "worker-crashes-after-20s",
        compose(nginx(OLD), worker=worker("sleep 3600")),
        compose(nginx(NEW), worker=worker("sleep 20; exit 1")),
        "exited with 1|exits with code 1",
    ),
]

# Only the diagnosis finds these. No site check or visitor reaches the broken part.
DIAGNOSED = [
    undone(
        "published-port-on-loopback",
        compose(nginx(OLD), cache=node(OLD) | INTERNAL | {"ports": [f"16390:{PORT}"]}),
        compose(nginx(NEW), cache=node(NEW, BIND="127.0.0.1") | INTERNAL | {"ports": [f"16390:{PORT}"]}),
        "service cache.*127.0.0.1",
        is_admin=True,
    ),
    undone(
        "worker-calls-unknown-service",
        compose(nginx(OLD), worker=worker(POLL.format(host="api")), api=node(OLD) | INTERNAL),
        compose(nginx(NEW), worker=worker(POLL.format(host="aip")), api=node(OLD) | INTERNAL),
        "service worker.*aip",
    ),
    undone(
        "unchanged-worker-loses-its-service",
        compose(nginx(OLD), worker=worker(POLL.format(host="api")), api=node(OLD) | INTERNAL),
        compose(nginx(NEW), worker=worker(POLL.format(host="api"))),
        "service worker.*api",
    ),
]

VOLUMES = [
    caught(
        "start-first-fails",
        compose(gunicorn(OLD, UPLOADS="/uploads") | START_FIRST),
        compose(gunicorn(NEW, UPLOADS="/upload") | START_FIRST),
        f"{GET} returned 500",
    ),
    caught(
        "volume-missing-tag",
        compose(nginx(OLD) | VOLUME),
        compose(nginx(NEW) | VOLUME | {"image": f"{REGISTRY}/nginx:1.82"}),
        "cannot pull the new image",
        options=DEFAULTS,
    ),
    caught(
        "drops-start-first-missing-tag",
        compose(nginx(OLD) | START_FIRST),
        compose(nginx(NEW) | VOLUME | {"image": f"{REGISTRY}/nginx:1.82"}),
        "downtime for deployment/web",
        "cannot pull the new image",
        options=DEFAULTS,
    ),
    undone(
        "stop-first-fails",
        compose(nginx(OLD) | VOLUME),
        compose(nginx(NEW, "return 403;") | VOLUME),
        f"{GET} returned 403",
        options=SHORT,
        visitors=(),
    ),
]

HOSTNAMES = [
    caught("hostname-typo", NGINX, compose(nginx(NEW) | site(f"x{HOST}")), "would stop serving", options=DEFAULTS),
    caught("hostname-removed", NGINX, compose(nginx(NEW) | INTERNAL), "would stop serving"),
    caught(
        "drops-another-hostname",
        compose(nginx(OLD), blog=nginx(OLD) | site(BLOG)),
        compose(nginx(NEW) | INTERNAL),
        "would stop serving",
        options=(*SHORT, f"--drop-host={BLOG}"),
    ),
    caught(
        "hostname-taken",
        NGINX,
        compose(nginx(NEW) | site(f"neighbour-{HOST}")),
        "belongs to Ingress",
        options=DEFAULTS,
        neighbour=NGINX,
        visitors=(),
    ),
    caught(
        "added-hostname-taken",
        NGINX,
        compose(nginx(NEW), blog=nginx(NEW) | site(f"neighbour-{HOST}")),
        "belongs to Ingress",
        neighbour=NGINX,
    ),
]

# In most of these, `/` still works, so only the requests of visitors reveal the fault.
TRAFFIC = [
    undone("orders-fail", NODE, compose(node(NEW, SHOP | {"/api/orders": 500})), SERVER_ERRORS, "/api/orders"),
    undone("orders-not-found", GUNICORN, compose(gunicorn(NEW, {"/": 200})), FAILED_REQUESTS, "404"),
    undone(
        "orders-not-allowed",
        NGINX,
        compose(nginx(NEW, "if ($request_method = POST) { return 405; } return 200;")),
        FAILED_REQUESTS,
        "405",
    ),
    undone(
        "orders-hang",
        NODE,
        compose(node(NEW, SHOP | {"/api/orders": "hang"})),
        FAILED_REQUESTS,
        visitors=(PAGE, replace(ORDER, patience=10)),
    ),
    undone(
        "few-orders-fail",
        NODE,
        compose(node(NEW, SHOP | {"/api/orders": 500})),
        SERVER_ERRORS,
        visitors=(replace(ORDER, interval=3),),
    ),
    undone(
        "error-rate-rises",
        compose(node(OLD, SHOP | {"/api/orders": "fail-every 20"})),
        compose(node(NEW, SHOP | {"/api/orders": "fail-every 2"})),
        SERVER_ERRORS,
        visitors=(replace(ORDER, status=None, interval=0.2),),
    ),
    undone(
        "backend-fails",
        # Without a health check, nginx may try the restored pod too early, and then avoids it for ten seconds.
        compose(PROXY, api=node(OLD) | INTERNAL | healthcheck()),
        compose(PROXY, api=node(NEW, {"/up": 200, "*": 500}) | INTERNAL | healthcheck()),
        HOST,
        "500|5xx",
    ),
    undone(
        "backend-fails-unvisited",
        compose(PROXY, api=gunicorn(OLD) | INTERNAL),
        compose(PROXY, api=gunicorn(NEW, {"*": 500}) | INTERNAL),
        f"{GET} returned 500",
        options=SHORT,
        visitors=(),
    ),
]

UPDATED = node(NEW, SHOP)
ROUTING = [
    caught("selector-typo", MANIFESTS, manifests(UPDATED, kubernetes_service(app="wbe")), f"{HOST}|service/web"),
    caught(
        "wrong-target-port",
        MANIFESTS,
        manifests(UPDATED, kubernetes_service(target_port=8080)),
        REFUSED,
        options=PAST_PORT_WAIT,
    ),
    caught("unknown-port-name", MANIFESTS, manifests(UPDATED, kubernetes_service(target_port="htpp")), HOST),
    caught("unknown-backend", MANIFESTS, manifests(UPDATED, ingress(backend="wbe")), "wbe", visitors=()),
    caught("unknown-backend-port", MANIFESTS, manifests(UPDATED, ingress(port=8080)), "ingress/web.*8080"),
    caught(
        "rewrite-target",
        MANIFESTS,
        manifests(node(OLD, SHOP), ingress({"rewrite-target": "/app"})),
        f"{GET} returned 404",
        new_version=OLD,
    ),
    caught(
        "ingress-redirect-loop",
        MANIFESTS,
        manifests(UPDATED, ingress({"permanent-redirect": f"https://{HOST}/"})),
        LOOP,
    ),
    caught("backend-protocol", MANIFESTS, manifests(UPDATED, ingress({"backend-protocol": "HTTPS"})), GET),
    caught(
        "upstream-vhost",
        manifests(gunicorn(OLD, ALLOWED_HOST=HOST)),
        manifests(gunicorn(NEW, ALLOWED_HOST=HOST), ingress({"upstream-vhost": "web.internal"})),
        f"{GET} returned 400",
    ),
    caught(
        "check-path-annotation-fails",
        MANIFESTS,
        manifests(node(NEW, SHOP | {"/up": 500}), ingress({"steersman.io/check-path": "/up"})),
        f"{GET}up returned 500",
    ),
    undone("ingress-path-narrowed", MANIFESTS, manifests(UPDATED, ingress(path="/api")), HOST),
]

BAD = [*PORTS, *RESPONSES, *STARTS, *DIAGNOSED, *VOLUMES, *HOSTNAMES, *TRAFFIC, *ROUTING]
