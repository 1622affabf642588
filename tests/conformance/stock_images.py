"""Archives of images that behave like the official ones of their names, made of Debian's programs.

`STEERSMAN_IMAGE_PACKAGES` names the directories with the unpacked packages, as for the tests of containers.
"""

import json
import os
import platform
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from oci import Entry, Layer, layer

LIBRARIES = f"lib/{platform.machine()}-linux-gnu"
USERS = {"root": 0, "app": 70, "nginx": 101, "redis": 998, "postgres": 999}
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/bin"

NGINX_SETTINGS = """user nginx; pid /tmp/nginx.pid; error_log stderr; events {}
http { access_log off; include /etc/nginx/conf.d/*.conf; }
"""
REDIS_ENTRYPOINT = """#!/bin/sh
set -e
[ "$1" != redis-server ] && exec "$@"
chown -R redis .
exec /usr/bin/setpriv --reuid redis --regid redis --clear-groups "$@" --protected-mode no
"""
POSTGRES_ENTRYPOINT = """#!/bin/sh
set -e
[ "$1" != postgres ] && exec "$@"
if [ "$(id -u)" = 0 ]; then
    [ -z "$POSTGRES_PASSWORD_FILE" ] || export POSTGRES_PASSWORD="$(cat "$POSTGRES_PASSWORD_FILE")"
    mkdir -p "$PGDATA" /run/postgresql
    chown -R postgres "$PGDATA" /run/postgresql
    chmod 700 "$PGDATA"
    exec /usr/bin/setpriv --reuid postgres --regid postgres --init-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" > /tmp/password
    initdb --no-sync --username=postgres --pwfile=/tmp/password
    echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
fi
exec "$@" -c listen_addresses='*'
"""


@dataclass(frozen=True)
class Image:
    """The files of an image beside BusyBox, and the field `config` of its configuration."""

    files: dict[str, Entry]
    config: dict[str, object]


def roots() -> list[Path]:
    """Returns the directories of the unpacked packages, and last the root of this machine."""
    given = [Path(root) for root in os.environ["STEERSMAN_IMAGE_PACKAGES"].split(":")]
    return [root for root in given if root != Path("/")] + [Path("/")]


def matching(pattern: str) -> Iterator[str]:
    """Yields the installed paths of the packaged files that match a pattern, without the first slash."""
    for root in roots():
        yield from (str(path.relative_to(root)) for path in root.glob(pattern) if path.is_file())


def packaged(path: str) -> Path:
    candidates = (root / prefix / path for root in roots() for prefix in ("", "usr"))
    return next(file for file in candidates if file.exists())


def text(content: str, mode: int = 0o644) -> Entry:
    return Entry(content.encode(), mode=mode)


def data_files(*patterns: str) -> dict[str, Entry]:
    return {path: Entry(packaged(path).read_bytes(), mode=0o644) for one in patterns for path in matching(one)}


def programs(*paths: str) -> dict[str, Entry]:
    """Returns programs with the libraries that they need."""
    files = {path: packaged(path) for path in paths}
    search = ":".join(str(root / prefix / LIBRARIES) for root in roots() for prefix in ("usr", ""))
    environment = {"PATH": os.environ["PATH"], "LD_LIBRARY_PATH": search}
    for line in subprocess.check_output(["ldd", *files.values()], env=environment, text=True).splitlines():
        match line.split():
            case [name, "=>", file, _]:
                files[f"{LIBRARIES}/{name}"] = Path(file)
            case [loader, _] if loader.startswith("/"):
                files[loader[1:]] = Path(loader)
    return {path: Entry(file.read_bytes()) for path, file in files.items()}


def base_layer() -> Layer:
    busybox = packaged("bin/busybox")
    applets = subprocess.check_output([busybox, "--list"], text=True).split()
    files = {f"bin/{applet}": Entry(link="/bin/busybox") for applet in applets}
    files["bin/busybox"] = Entry(busybox.read_bytes())
    files["etc/passwd"] = text("".join(f"{name}:x:{number}:{number}::/:/bin/sh\n" for name, number in USERS.items()))
    files["etc/group"] = text("".join(f"{name}:x:{number}:\n" for name, number in USERS.items()))
    return layer(files | {"tmp": Entry(mode=0o1777), "run": Entry(), "var/run": Entry(link="/run")}, compressed=False)


def busybox() -> Image:
    return Image({}, {"Cmd": ["sh"]})


def nginx() -> Image:
    files = programs("usr/sbin/nginx") | {
        "etc/nginx/nginx.conf": text(NGINX_SETTINGS),
        "etc/nginx/conf.d/default.conf": text("server { listen 80; root /usr/share/nginx/html; }\n"),
        "usr/share/nginx/html": Entry(),
        "var/lib/nginx": Entry(),
        "var/log/nginx": Entry(),
    }
    return Image(files, {"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"})


def redis() -> Image:
    files = programs("usr/bin/redis-check-rdb", "usr/bin/redis-cli", "usr/bin/setpriv") | {
        "usr/bin/redis-server": Entry(link="redis-check-rdb"),
        "usr/local/bin/docker-entrypoint.sh": text(REDIS_ENTRYPOINT, 0o755),
        "data": Entry(owner=USERS["redis"]),
    }
    return Image(files, {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["redis-server"], "WorkingDir": "/data"})


def postgres() -> Image:
    home = Path(max(matching("usr/lib/postgresql/*/bin/postgres"))).parents[1]
    shared = f"usr/share/postgresql/{home.name}"
    names = ("bin/postgres", "bin/initdb", "bin/psql", "bin/pg_isready", "lib/plpgsql.so", "lib/dict_snowball.so")
    files = programs("usr/bin/setpriv", *(f"{home}/{name}" for name in names))
    files |= data_files(*(f"{shared}/{part}" for part in ("*", "t*/*", "extension/plpgsql*")))
    files |= {"usr/share/zoneinfo": Entry(), "usr/local/bin/docker-entrypoint.sh": text(POSTGRES_ENTRYPOINT, 0o755)}
    environment = [f"PATH={PATH}:/{home}/bin", "PGDATA=/var/lib/postgresql/data"]
    start = {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["postgres"], "StopSignal": "SIGINT"}
    return Image(files, {"Env": environment, **start})


def python() -> Image:
    name = Path(max(matching("usr/bin/python3.[0-9][0-9]"))).name
    files = programs(f"usr/bin/{name}")
    files |= data_files(*(f"usr/lib/{name}/{part}*.py" for part in ("", "encodings/", "collections/", "re/")))
    files |= {"usr/bin/python3": Entry(link=name), f"usr/lib/{name}/lib-dynload": Entry()}
    return Image(files, {"Cmd": ["python3"]})


STOCK: dict[str, Callable[[], Image]] = {
    "busybox:1": busybox,
    "nginx:1.27": nginx,
    "redis:7": redis,
    "postgres:15": postgres,
    "python:3": python,
}


def archive(name: str, image: Image, *further: Layer) -> bytes:
    """Returns an image as `docker save` writes it, with further layers on top."""
    layers = [base_layer(), layer(image.files, compressed=False), *further]
    config = {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "os": "linux",
        "config": {"Env": [f"PATH={PATH}"]} | image.config,
        "rootfs": {"type": "layers", "diff_ids": [one.diff_id for one in layers]},
        # buildah builds on an image only if each layer has an entry here.
        "history": [{"created": "2000-01-01T00:00:00Z"} for _ in layers],
    }
    files = {f"{number}/layer.tar": Entry(one.data) for number, one in enumerate(layers)}
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": list(files)}]
    files |= {"config.json": text(json.dumps(config)), "manifest.json": text(json.dumps(manifest))}
    return layer(files, compressed=False).data
