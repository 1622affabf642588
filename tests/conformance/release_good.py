"""The releases that have to exit with 0 and leave the new version serving."""

from dataclasses import replace
from typing import Any

from life_machines import OWN_ADDRESS
from release_bad import BLOG, DEFAULTS, GUNICORN, MANIFESTS, MIGRATED, NGINX, NODE, POLL, PROXY, SHOP, WEBSOCKET
from release_images import NEWER_NGINX
from release_projects import (
    HOST,
    INTERNAL,
    NEW,
    OLD,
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
    postgres,
    script,
    site,
    worker,
)
from release_trials import ORDER, PAGE, Row
from release_visitors import Request

# A good release ends when it is ready, so only its observation is shortened.
SHORT = ("--observe=8s",)
RENAMED = f"www.{HOST}"
SCANNER = Request("/wp-admin/{}.php", None, interval=0.2)


def good(name: str, first: Project, second: Project, *texts: str, **fields: Any) -> Row:
    """Returns a release during which no request may fail, unless the fields allow it."""
    return replace(Row(name, first, second, SHORT, 0, ("succeeded", *texts)), **fields)


def unusual(name: str, routes: Routes, request: Request, **variables: object) -> Row:
    """Returns an update of a Node.js server whose `/` is not a plain page in either version."""
    first, second = (compose(node(version, routes, **variables)) for version in (OLD, NEW))
    return good(name, first, second, visitors=(request,), probe=request)


PLAIN = [
    good("new-page", NGINX, compose(nginx(NEW))),
    good("gunicorn-defaults", GUNICORN, compose(gunicorn(NEW, SHOP, "--workers=2")), options=DEFAULTS, is_admin=True),
    good("no-visitors", NODE, compose(node(NEW)), visitors=()),
    good("no-observation", NODE, compose(node(NEW)), options=("--observe=0s",)),
    good("health-check", compose(gunicorn(OLD) | healthcheck()), compose(gunicorn(NEW) | healthcheck())),
    good("three-replicas", compose(nginx(OLD) | {"scale": 3}), compose(nginx(NEW) | {"scale": 3})),
    good("nothing-changed", NGINX, NGINX, new_version=OLD),
    good("pulled-image", NGINX, compose(nginx(NEW) | {"image": NEWER_NGINX})),
    good(
        "strict-hostname",
        compose(gunicorn(OLD, ALLOWED_HOST=HOST, REQUIRE_HTTPS=1)),
        compose(gunicorn(NEW, ALLOWED_HOST=HOST, REQUIRE_HTTPS=1)),
    ),
    good(
        "migration",
        compose(nginx(OLD) | MIGRATED, migrate=script("true")),
        compose(nginx(NEW) | MIGRATED, migrate=script("sleep 5")),
    ),
    good(
        "backend-update",
        compose(PROXY, api=node(OLD) | INTERNAL),
        compose(PROXY, api=node(NEW) | INTERNAL),
        new_version=OLD,
    ),
    good(
        "slow-backend",
        compose(PROXY, api=gunicorn(OLD) | INTERNAL),
        compose(PROXY, api=gunicorn(NEW, SHOP, "--timeout=120", IMPORT_DELAY=15) | INTERNAL),
        may_lose_requests=True,
        new_version=OLD,
    ),
    good(
        "fixes-outage",
        compose(node(OLD, SHOP | {"/api/orders": 500})),
        compose(node(NEW)),
        visitors=(PAGE, replace(ORDER, status=None)),
        probe=ORDER,
    ),
]

SLOW = [
    good("port-opens-after-45s", NODE, compose(node(NEW, START_DELAY=45)), options=DEFAULTS),
    good("metrics-port-opens-first", NODE, compose(node(NEW, START_DELAY=45, METRICS_PORT=9100))),
    good("503-while-warming", NODE, compose(node(NEW, WARM_UP=40))),
    good("slow-import", GUNICORN, compose(gunicorn(NEW, SHOP, "--timeout=120", IMPORT_DELAY=25))),
    good(
        "slow-health-check",
        compose(node(OLD) | healthcheck()),
        compose(node(NEW, WARM_UP=20) | healthcheck(start_period="1m")),
        visitors=(),
    ),
    good("first-requests-fail", NODE, compose(node(NEW, SHOP | {"/": "fail-first 3"}))),
    unusual("slow-page", {"*": "delay 3"}, Request(interval=2)),
]

ROOTS = [
    unusual("always-401", {"*": 401}, Request(status=401)),
    unusual("always-404", {"/api/orders": 200}, ORDER),
    # A first release has nothing to compare a 500 with, so it needs this flag or a check path.
    replace(unusual("inherited-500", SHOP | {"/": 500}, ORDER), first_options=("--no-site-checks",)),
    good(
        "always-403",
        compose(nginx(OLD, "deny all;")),
        compose(nginx(NEW, "deny all;")),
        visitors=(),
        probe=Request("/up"),
    ),
    unusual("login-wall", {"/login": 200, "*": "redirect /login"}, Request(status=302)),
    unusual("single-sign-on", {"*": "redirect https://login.example.test/"}, Request(status=302)),
    unusual("cookie-redirect", {"*": "cookie"}, Request(headers=(("Cookie", "session=1"),))),
    unusual("event-stream", {"/": "stream"}, Request(interval=2)),
    unusual("websocket-426", {"*": 426}, WEBSOCKET, WEBSOCKET=1),
    unusual("websocket-silent", {"*": "hang"}, WEBSOCKET, WEBSOCKET=1),
    unusual("websocket-resets", {"*": "reset"}, WEBSOCKET, WEBSOCKET=1),
    good(
        "adds-login-wall",
        NODE,
        compose(node(NEW, SHOP | {"/": "redirect /login", "/login": 200})),
        visitors=(ORDER, Request(status=None)),
        new_probe=Request(status=302),
    ),
    good(
        "check-path",
        GUNICORN,
        compose(gunicorn(NEW, SHOP | {"/": 401}) | site(check_path="/up")),
        visitors=(ORDER,),
        probe=ORDER,
    ),
    good(
        "no-site-checks",
        NGINX,
        compose(nginx(NEW, "return 404;")),
        options=(*SHORT, "--no-site-checks"),
        visitors=(),
        probe=Request("/up"),
    ),
]

FLAKY = SHOP | {"/api/orders": "fail-every 4"}
FLAKY_ROOT = SHOP | {"/": "fail-every 5"}
FAILING_BLOG = node(OLD, {"/": 200, "/feed": 500}) | site(BLOG)
NOISE = [
    good("low-traffic", NGINX, compose(nginx(NEW)), options=DEFAULTS, visitors=(Request(interval=10),)),
    good(
        "one-error-in-low-traffic",
        NODE,
        compose(node(NEW, SHOP | {"/api/orders": "fail-first 1"})),
        options=DEFAULTS,
        visitors=(replace(ORDER, status=None, interval=6),),
    ),
    good("scanner", compose(node(OLD, SHOP)), compose(node(NEW, SHOP)), visitors=(PAGE, SCANNER)),
    good(
        "scanner-arrives",
        compose(node(OLD, SHOP)),
        compose(node(NEW, SHOP)),
        visitors=(PAGE, replace(SCANNER, delay=5)),
    ),
    good(
        "only-scanners",
        compose(gunicorn(OLD, SHOP)),
        compose(gunicorn(NEW, SHOP)),
        visitors=(replace(SCANNER, delay=5),),
    ),
    good(
        "steady-errors",
        compose(node(OLD, FLAKY)),
        compose(node(NEW, FLAKY)),
        options=DEFAULTS,
        visitors=(PAGE, replace(ORDER, status=None, interval=0.2)),
        lead_time=15,
    ),
    good(
        "steady-errors-on-root",
        compose(node(OLD, FLAKY_ROOT)),
        compose(node(NEW, FLAKY_ROOT)),
        options=DEFAULTS,
        visitors=(ORDER, Request(status=None)),
        probe=ORDER,
        lead_time=15,
    ),
    good(
        "impatient-visitors",
        compose(node(OLD, SHOP | {"/poll": "hang"})),
        compose(node(NEW, SHOP | {"/poll": "hang"})),
        options=("--observe=20s",),
        visitors=(PAGE, Request("/poll", None, interval=1, patience=10)),
        lead_time=25,
    ),
    good(
        "noisy-service",
        compose(nginx(OLD), blog=FAILING_BLOG),
        compose(nginx(NEW), blog=FAILING_BLOG),
        options=("--observe=15s",),
        visitors=(PAGE, Request("/feed", None, host=BLOG, interval=0.2, delay=5)),
    ),
    good(
        "noisy-namespace",
        NGINX,
        compose(nginx(NEW)),
        neighbour=compose(node(OLD, {"/": 200, "*": 500})),
        visitors=(PAGE, Request("/feed", None, host=f"neighbour-{HOST}", interval=0.2, delay=5)),
    ),
    good(
        "crashing-worker",
        compose(nginx(OLD), worker=script("sleep 12; exit 1") | {"restart": "always"}),
        compose(nginx(NEW), worker=script("sleep 12; exit 1") | {"restart": "always"}),
        options=DEFAULTS,
    ),
]

# nginx alone starts so quickly that visitors could miss a gap.
LATE_NGINX = {"command": ["sh", "-c", "sleep 3; exec nginx -g 'daemon off;'"]}
VOLUMES = [
    good("start-first", compose(nginx(OLD) | START_FIRST), compose(nginx(NEW) | START_FIRST | LATE_NGINX)),
    good(
        "start-first-slow",
        compose(gunicorn(OLD, UPLOADS="/uploads") | START_FIRST | healthcheck()),
        compose(gunicorn(NEW, UPLOADS="/uploads", IMPORT_DELAY=10) | START_FIRST | healthcheck()),
    ),
    good("adopts-start-first", compose(nginx(OLD) | VOLUME), compose(nginx(NEW) | START_FIRST | LATE_NGINX)),
    good(
        "stop-first",
        compose(node(OLD) | VOLUME),
        compose(node(NEW, START_DELAY=10) | VOLUME),
        "downtime for statefulset/web",
        may_lose_requests=True,
    ),
    good(
        "stop-first-warming",
        compose(node(OLD) | VOLUME),
        compose(node(NEW, WARM_UP=10) | VOLUME),
        may_lose_requests=True,
    ),
    good("with-database", compose(gunicorn(OLD), db=postgres()), compose(gunicorn(NEW), db=postgres())),
]

ADDRESSES = [
    good("changed-port", NODE, compose(node(NEW, PORT=3000) | site(port=3000))),
    good(
        "renamed-hostname",
        NGINX,
        compose(nginx(NEW) | site(RENAMED)),
        options=(*SHORT, f"--drop-host={HOST}"),
        visitors=(Request(status=None),),
        new_probe=Request(host=RENAMED),
    ),
    good(
        "renamed-unvisited-hostname",
        NGINX,
        compose(nginx(NEW) | site(RENAMED)),
        visitors=(),
        new_probe=Request(host=RENAMED),
    ),
    good("added-site", NGINX, compose(nginx(OLD), blog=gunicorn(NEW) | site(BLOG)), new_probe=Request(host=BLOG)),
    good("hostname-moves", NGINX, compose(nginx(OLD) | INTERNAL, storefront=node(NEW))),
]

UPDATED = node(NEW, SHOP)
ROUTING = [
    good("manifests-update", manifests(gunicorn(OLD), replicas=2), manifests(gunicorn(NEW), replicas=2)),
    good("changed-target-port", MANIFESTS, manifests(node(NEW, PORT=3000), kubernetes_service(target_port=3000))),
    good(
        "named-target-port",
        manifests(node(OLD), kubernetes_service(target_port="http")),
        manifests(node(NEW, PORT=3000), kubernetes_service(target_port="http")),
    ),
    good(
        "changed-selector",
        manifests(node(OLD), kubernetes_service(track="blue"), labels={"track": "blue"}),
        manifests(node(NEW), kubernetes_service(track="green"), labels={"track": "green"}),
    ),
    good("renamed-service", MANIFESTS, manifests(UPDATED, kubernetes_service("shop"), ingress(backend="shop"))),
    good(
        "added-hostname", MANIFESTS, manifests(UPDATED, ingress(hosts=(HOST, RENAMED))), new_probe=Request(host=RENAMED)
    ),
    good(
        "harmless-annotations", MANIFESTS, manifests(UPDATED, ingress({"enable-cors": "true", "proxy-body-size": "8m"}))
    ),
    good(
        "allowlist",
        manifests(node(OLD), ingress({"allowlist-source-range": f"{OWN_ADDRESS}/32"})),
        manifests(node(NEW), ingress({"allowlist-source-range": f"{OWN_ADDRESS}/32"})),
    ),
    good("adds-allowlist", MANIFESTS, manifests(UPDATED, ingress({"allowlist-source-range": f"{OWN_ADDRESS}/32"}))),
    good(
        "check-path-annotation",
        MANIFESTS,
        manifests(node(NEW, SHOP | {"/": 404}), ingress({"steersman.io/check-path": "/up"})),
        visitors=(ORDER,),
        probe=ORDER,
    ),
]

REJECTED = """while sleep 2; do echo 'FATAL: password authentication failed for user "shop"' >&2; done"""
CLIENT = worker(POLL.format(host="api"))
LOST_CLIENT = POLL.format(host="aip")
FINDINGS = [
    good(
        "recycling-worker",
        compose(nginx(OLD), worker=worker("sleep 3600")),
        compose(nginx(NEW), worker=worker("sleep 8")),
        r"restarted \d times",
        options=DEFAULTS,
    ),
    good(
        "new-warning",
        compose(nginx(OLD), worker=worker("sleep 3600")),
        compose(nginx(NEW), worker=worker(REJECTED)),
        "Warning .*service worker",
        "password authentication failed",
        options=DEFAULTS,
    ),
    good(
        "existing-error",
        compose(nginx(OLD), worker=worker(LOST_CLIENT), api=node(OLD) | INTERNAL),
        compose(nginx(NEW), worker=worker(f"{LOST_CLIENT} # changed"), api=node(OLD) | INTERNAL),
        "this problem was there before",
        options=DEFAULTS,
        first_options=("--no-site-checks",),
        lead_time=20,
    ),
    good(
        "client-logs-the-downtime",
        compose(nginx(OLD), worker=CLIENT, api=node(OLD) | INTERNAL | VOLUME),
        compose(nginx(NEW), worker=CLIENT, api=node(NEW, START_DELAY=15) | INTERNAL | VOLUME),
        options=DEFAULTS,
    ),
    good(
        "client-crashes-in-the-downtime",
        compose(
            nginx(OLD),
            worker=worker(f"set -e; {POLL.format(host='api')}"),
            api=node(OLD) | INTERNAL | VOLUME | healthcheck(),
        ),
        compose(
            nginx(NEW),
            worker=worker(f"set -e; {POLL.format(host='api')}"),
            api=node(NEW, START_DELAY=20) | INTERNAL | VOLUME | healthcheck(),
        ),
        options=DEFAULTS,
    ),
    good(
        "path-moves-to-slow-service",
        NODE,
        compose(node(OLD), api=node(NEW, START_DELAY=8) | site(path="/api")),
        f"https://{HOST}/api returned 200",
        new_probe=ORDER,
    ),
    good(
        "adds-password",
        NODE,
        compose(node(NEW) | site(username="team", password="sesame")),
        visitors=(),
        new_probe=Request(headers=(("Authorization", "Basic dGVhbTpzZXNhbWU="),)),
    ),
]

GOOD = [*SLOW, *FINDINGS, *PLAIN, *ROOTS, *NOISE, *VOLUMES, *ADDRESSES, *ROUTING]
