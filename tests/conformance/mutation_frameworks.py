"""Healthy applications on real frameworks, whose visitors send bad requests. Most have no access log."""

from mutation_applications import COMPOSE, PASSWORD, Application, Files, Request
from mutation_framework_images import CADDY, EXPRESS, PHP, PYTHON, TOMCAT
from mutation_noise import Service, compose, manifests, nginx, postgres

REDIS = Service("cache", "redis:7", 6379, ("redis-server", "--requirepass", PASSWORD))
LOGINS = [Service("web", EXPRESS, 8080, variables={"REDIS_URL": f"redis://:{PASSWORD}@cache:6379"}), REDIS]
UVICORN = ("python3", "-m", "uvicorn", "--host=0.0.0.0", "--port=8080", "--no-access-log", "starlette_site:application")


def web(image: str, *arguments: str) -> list[Service]:
    return [Service("web", image, 8080, arguments)]


def gunicorn(module: str, **variables: str) -> list[Service]:
    return [Service("web", PYTHON, 8080, ("python3", "-m", "gunicorn", "--bind=0.0.0.0:8080", module), variables)]


def published(services: list[Service]) -> Files:
    """Returns a Compose project on a host port, so the gateway does not see its requests."""
    files = compose(services)
    service = files[COMPOSE]["services"]["web"]
    del service["x-steersman"]
    service["ports"] = ["@PORT@:8080"]
    return files


def behind_nginx(image: str) -> Files:
    """Returns manifests in which the gateway sees only the requests to a proxy."""
    return manifests([Service("api", image, 8080), nginx("location /order { proxy_pass http://api:8080; }")])


def good(path: str, method: str = "GET") -> Request:
    return Request(method, path, "ok")


def bad(path: str, status: int, method: str = "GET") -> Request:
    return Request(method, path, "", status)


def frameworks() -> list[Application]:
    """In most of them, one request in four is bad. No request gets a 5xx response."""
    home = good("/")
    orders = (home, home, good("/order?quantity={}"), bad("/order?quantity=x{}", 400))
    logins = (home, home, good("/login?user=ann&code=right", "POST"), bad("/login?user=admin{}&code=x", 401, "POST"))
    pages = (*[home, good("/search?page={}")] * 3, bad("/search?page=last", 400), bad("/staff", 403))
    searches = (home, home, good("/search?q={}"), bad("/search", 400))
    users = (home, home, good("/register?name=user{}", "POST"), bad("/register?name=admin", 409, "POST"))
    events = (home, home, home, bad("/events", 422, "POST"))
    files = (home, home, good("/files/{}"), bad("/files/%E0%A4", 400))
    days = (*[home, good("/?title={}")] * 3, bad("/?day=someday-{}", 400), bad("/wp-login.php", 404))
    probes = (*[home] * 6, bad("/private", 403), bad("/backup-{}.zip", 404))
    return [
        Application("django-orders", compose(gunicorn("django_site")), orders),
        Application("django-pages", manifests(gunicorn("django_site")), pages),
        Application("django-published", published(gunicorn("django_site")), orders),
        Application("flask-search", compose(gunicorn("flask_site")), searches),
        Application("flask-users", manifests([*gunicorn("flask_site", DB_PASSWORD=PASSWORD), postgres()]), users),
        Application("starlette-events", manifests(web(PYTHON, *UVICORN)), events),
        Application("tomcat-orders", compose(web(TOMCAT)), orders),
        Application("tomcat-logins", manifests(web(TOMCAT)), logins),
        Application("tomcat-proxied", behind_nginx(TOMCAT), orders),
        Application("express-logins", compose(LOGINS), logins),
        Application("express-sessions", manifests(LOGINS), logins),
        Application("express-bot", compose(LOGINS), logins[:-1], later_requests=logins[-1:]),
        Application("express-files", manifests(web(EXPRESS)), files),
        Application("php-calendar", compose(web(PHP)), (*days, bad("/server-status", 403))),
        Application("caddy-files", compose(web(CADDY)), probes),
    ]
