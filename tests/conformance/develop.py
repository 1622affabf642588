"""Builds a web service with buildah, and measures its start with a database, and the way of a saved line to it."""

import argparse
import http.client
import json
import os
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import stock_images
from cluster import TIMEOUT, Word, prepare, stop, wait
from enclosure import enclose

PORT = 8080
COMPOSE_FILE = f"""services:
  web:
    build: .
    ports: ["{PORT}:80"]
    depends_on: {{db: {{condition: service_healthy}}}}
    develop:
      watch:
        - {{path: sync, action: sync, target: /srv}}
        - {{path: restart, action: sync+restart, target: /srv}}
        - {{path: rebuild, action: rebuild}}
  db:
    image: postgres:15
    environment: {{POSTGRES_PASSWORD: secret}}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {{test: [CMD, pg_isready, --host=127.0.0.1]}}
volumes:
  data:
"""
# The base has psql. A program without a handler ignores SIGTERM as process 1, so a shell ends the container.
DOCKERFILE = """FROM postgres:15
COPY page /srv/cgi-bin/page
COPY sync restart rebuild /srv/
STOPSIGNAL SIGTERM
ENTRYPOINT ["sh", "-c", "trap exit TERM; httpd -f -h /srv & wait"]
"""
PAGE = """#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
PGPASSWORD=secret psql --host=db --username=postgres --tuples-only --command="select 'from the database'"
"""
ACTIONS = {"sync": "`sync`", "restart": "`sync+restart`", "rebuild": "`rebuild`, with buildah"}


def response(path: str) -> str:
    """Returns the body of a page, or nothing."""
    connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=5)
    with suppress(OSError, http.client.HTTPException), ExitStack() as stack:
        stack.callback(connection.close)
        connection.request("GET", path)
        return connection.getresponse().read().decode().strip()
    return ""


def seconds_until(path: str, text: str, start: float) -> float:
    while response(path) != text:
        if time.monotonic() > start + TIMEOUT:
            raise TimeoutError(f"{path} does not respond with {text!r}: see steer.log")
        time.sleep(0.01)
    return time.monotonic() - start


def configure_buildah(home: Path, root: Path) -> dict[str, str]:
    """Returns the variables for the buildah below a directory, with images of its own in a home."""
    settings = home / ".config/containers"
    settings.mkdir(parents=True)
    (settings / "policy.json").write_text(json.dumps({"default": [{"type": "insecureAcceptAnything"}]}))
    storage = f'[storage]\ndriver = "overlay"\nrunroot = "{home}/run"\ngraphroot = "{home}/buildah"\n'
    (settings / "storage.conf").write_text(storage)
    return {
        "STEER_BUILDER": "buildah",
        "LD_LIBRARY_PATH": str(root / "usr" / stock_images.LIBRARIES),
        "CONTAINERS_STORAGE_CONF": str(settings / "storage.conf"),
    }


class Project:
    """The folder of the application, and a home with the cluster and the builder's images."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.steer: Path = options.steer
        self.home: Path = options.output
        self.folder = self.home / "shop"
        self.log = self.home / "steer.log"
        for action in ACTIONS:
            (self.folder / action).mkdir(parents=True)
            self.save(action, "first")
        for name, text in {"compose.yaml": COMPOSE_FILE, "Dockerfile": DOCKERFILE, "page": PAGE}.items():
            (self.folder / name).write_text(text)
        (self.folder / "page").chmod(0o755)
        self.postgres = self.home / "postgres.tar"
        self.postgres.write_bytes(stock_images.archive("docker.io/library/postgres:15", stock_images.postgres()))
        # No builder is in reach of this PATH, so that a start takes the images that are present.
        self.plain = {"HOME": str(self.home), "PATH": str(self.add_system_programs()), "STEER_BUILDER": "none"}
        path = f"{options.buildah / 'usr/bin'}:{self.plain['PATH']}"
        self.building = self.plain | configure_buildah(self.home, options.buildah) | {"PATH": path}
        pull = ["buildah", "pull", "--quiet", f"docker-archive:{self.postgres}"]
        subprocess.run(pull, env=self.building, check=True, stdout=subprocess.DEVNULL)
        self.run("image", "load", self.postgres, f"--data-dir={self.home / 'data'}")

    def add_system_programs(self) -> Path:
        """Returns a directory with links to the programs of the system, except for builders."""
        programs = self.home / "bin"
        programs.mkdir()
        for program in (*Path("/usr/bin").iterdir(), *Path("/usr/sbin").iterdir()):
            if program.name not in ("docker", "podman", "buildah"):
                with suppress(FileExistsError):
                    (programs / program.name).symlink_to(program)
        return programs

    def save(self, action: str, text: str) -> None:
        (self.folder / action / f"{action}.txt").write_text(text)

    def run(self, *words: Word) -> None:
        subprocess.run([self.steer, *words], env=self.plain, cwd=self.folder, check=True, stdout=subprocess.DEVNULL)

    @contextmanager
    def up(self, environment: dict[str, str], data: str, *flags: str) -> Iterator[float]:
        """Runs `steer up`, and yields the seconds until the first response with data of the database."""
        words = ("up", "--config=/dev/null", f"--data-dir={self.home / data}", *flags)
        with self.log.open("wb") as log:
            start = time.monotonic()
            process = subprocess.Popen([self.steer, *words], env=environment, cwd=self.folder, stdout=log, stderr=log)
        try:
            yield seconds_until("/cgi-bin/page", "from the database", start)
        finally:
            stop(process)

    def first_start(self, data: str) -> float:
        """Starts a new cluster that has the images."""
        for archive in (self.postgres, self.home / "web.tar"):
            self.run("image", "load", archive, f"--data-dir={self.home / data}")
        seconds = self.start(self.plain, data)
        self.run("down", "--delete-data", f"--data-dir={self.home / data}")
        return seconds

    def start(self, environment: dict[str, str], data: str) -> float:
        with self.up(environment, data) as seconds:
            return seconds

    def change(self, action: str, text: str) -> float:
        start = time.monotonic()
        self.save(action, text)
        seconds = seconds_until(f"/{action}.txt", text, start)
        # The next save must meet a running container, and another moment between two looks at the files.
        time.sleep(1.037)
        return seconds


def row(measurement: str, seconds: list[float]) -> None:
    spread = f"{min(seconds):.2f} to {max(seconds):.2f} s"
    print(f"| {measurement} | {statistics.median(seconds):.2f} s | {spread} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench develop", description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--buildah", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    options.steer = options.steer.resolve()
    prepare(options.output)
    enclose()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    project = Project(options)
    print(f"-- the log is {project.log}\n| Measurement | Median | Range |\n|---|---|---|", flush=True)
    runs = range(options.runs)
    with project.up(project.building, "data", "--watch"):
        wait(lambda: "watching the files" in project.log.read_text(), "the watch does not start")
        for action, title in ACTIONS.items():
            row(f"a saved line, by {title}", [project.change(action, f"line {run}") for run in runs])
    project.run("image", "save", "shop-web", "--output", project.home / "web.tar", f"--data-dir={project.home}/data")
    os.sync()
    row("`steer up`, a new cluster and database", [project.first_start(f"new-{run}") for run in runs])
    row("`steer up` again", [project.start(project.plain, "data") for _ in runs])
    row("`steer up` again, with a build from the cache", [project.start(project.building, "data") for _ in runs])


if __name__ == "__main__":
    main()
