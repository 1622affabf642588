"""Runs five Compose applications, with and without root: see `cargo xtask suite compose-applications`."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import stock_images
from cluster import ADDRESSES, NOBODY, TIMEOUT, Host, Word, prepare, stop
from oci import Entry
from stock_images import Image, text

FOLDERS = Path(__file__).resolve().parent / "compose"
PUBLISHED = "http://127.0.0.1:8080"
# Seconds for which a connection that a policy drops is tried.
DROP_SECONDS = 3


def site_image() -> Image:
    """Returns an image that runs as a user of its own, and is healthy once that user has written to its volume."""
    owner = stock_images.USERS["app"]
    files = {
        "srv/pages": Entry(owner=owner),
        "srv/pages/index.html": Entry(b"from the image\n", mode=0o644, owner=owner),
        "srv/samples/sample.txt": text("sample\n"),
        "app/modules/library.txt": text("from the image\n"),
    }
    start = "sleep 3; echo written > /srv/pages/new.html; exec sleep 3600"
    check = {"Test": ["CMD-SHELL", "test -e /srv/pages/new.html"]}
    return Image(files, {"User": "app", "Cmd": ["sh", "-c", start], "Healthcheck": check})


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise AssertionError(f"{what}: {found!r} instead of {wanted!r}")


def eventually(what: str, read: Callable[[], object], wanted: object) -> None:
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return expect(what, read(), wanted)
        except (AssertionError, subprocess.CalledProcessError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.2)


class Machine:
    """A host with `steer`, as root or as a user with subordinate IDs."""

    def __init__(self, stack: ExitStack, directory: Path, name: str, steer: Path, root: bool) -> None:
        self.host = Host(stack, directory, name)
        self.data = self.host.directory / "data"
        self.as_user: list[Word] = []
        if not root:
            self.host.overlay_etc()
            self.as_user = self.host.add_user()
        self.steer = steer
        self.host.environment["KUBECONFIG"] = str(self.data / "kubeconfig")

    def command(self, folder: Path, *words: Word) -> list[Word]:
        return [*self.as_user, "env", f"--chdir={folder}", self.steer, *words]


class Project:
    """A copy of the folder of an application, and its cluster."""

    def __init__(self, stack: ExitStack, directory: Path, name: str, steer: Path, root: bool) -> None:
        self.name = name
        self.first, self.second = (Machine(stack, directory, host, steer, root) for host in ("first", "second"))
        peer = ("peer", "name", "eth0", "netns", str(self.second.host.holder.pid))
        self.first.host.run("ip", "link", "add", "eth0", "type", "veth", *peer)
        for machine, address in zip((self.first, self.second), ADDRESSES, strict=True):
            machine.host.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
            machine.host.run("ip", "link", "set", "eth0", "up")
        # The name of the folder is that of the project. Its parent has a space, as folders of users do.
        self.folder = Path(shutil.copytree(FOLDERS / name, self.first.host.directory / "my projects" / name))
        if not root:
            for path in (self.folder, *self.folder.rglob("*")):
                os.chown(path, NOBODY, NOBODY)

    def steer(self, *words: Word) -> str:
        return self.first.host.run(*self.first.command(self.folder, *words))

    def up(self, *flags: str, ready: str = "all ready") -> subprocess.Popen[bytes]:
        """Runs `steer up` in the folder, and waits until it has printed `ready`."""
        words = ("up", "--config=/dev/null", f"--data-dir={self.first.data}", "--dashboard=off", *flags)
        return self.first.host.start_until(ready, "steer", *self.first.command(self.folder, *words))

    def up_on_two_hosts(self) -> None:
        self.up("--no-compose", "--listen=0.0.0.0:6443", f"--advertise-address={ADDRESSES[0]}", ready="ready: ")
        server = (f"--server=https://{ADDRESSES[0]}:6443", f"--token={self.steer('token', 'create').strip()}")
        words = ("agent", "--config=/dev/null", f"--data-dir={self.second.data}", *server)
        self.second.host.start_until("joined as", "steer", *self.second.command(Path("/"), *words))
        eventually("ready nodes", lambda: self.steer("get", "nodes").count(" Ready "), 2)

    def apply(self, *flags: str) -> None:
        self.steer("apply", "--filename=.", "--wait", f"--timeout={TIMEOUT}s", *flags)

    def pods(self, service: str) -> list[Any]:
        """Returns the pods of a service, whose container has its name."""
        listed = json.loads(self.steer("get", "pods", f"--namespace={self.name}", "--output=json"))["items"]
        return [pod for pod in listed if pod["spec"]["containers"][0]["name"] == service.replace("_", "-")]

    def pod(self, service: str) -> str:
        return str(self.pods(service)[0]["metadata"]["name"])

    def container(self, service: str) -> Any:
        return self.pods(service)[0]["status"]["containerStatuses"][0]

    def shell(self, service: str, script: str) -> str:
        return self.steer("exec", f"--namespace={self.name}", self.pod(service), "--", "sh", "-c", script).strip()

    def log_lines(self, service: str) -> set[str]:
        return set(self.steer("logs", f"--namespace={self.name}", self.pod(service)).splitlines())

    def get(self, url: str) -> str:
        """Sends a request from the first host, and returns the response. After an error it is empty."""
        wget = self.first.host.command(stock_images.packaged("bin/busybox"), "wget", "-qO-", url)
        return subprocess.run(wget, env=self.first.host.environment, capture_output=True, text=True).stdout.strip()


def blog(project: Project) -> str:
    server = project.up("--wait")
    eventually("version", lambda: project.get(f"{PUBLISHED}/version"), "one")
    expect("visits", project.get(f"{PUBLISHED}/cgi-bin/visit"), "1")
    proxy = project.pod("proxy")

    (project.folder / ".env").write_text("VERSION=two\n")
    responses = []
    with ThreadPoolExecutor() as threads:
        rollout = threads.submit(project.apply)
        while not rollout.done() or len(project.pods("blog_app")) > 1:
            responses += [project.get(f"{PUBLISHED}/version") for _ in range(10)]
        rollout.result()
    expect("failed requests during the rollout", responses.count(""), 0)
    expect("version after the rollout", project.get(f"{PUBLISHED}/version"), "two")
    expect("proxy after the rollout", project.pod("proxy"), proxy)

    stop(server)
    project.up("--wait")
    eventually("version after a restart", lambda: project.get(f"{PUBLISHED}/version"), "two")
    expect("visits after a restart", project.get(f"{PUBLISHED}/cgi-bin/visit"), "2")
    return f"starts in order, twice, and a rollout behind nginx loses none of {len(responses)} requests"


def queue(project: Project) -> str:
    project.up_on_two_hosts()
    project.apply()
    expect("hosts of the workers", {pod["spec"]["nodeName"] for pod in project.pods("worker")}, {"first", "second"})
    eventually(
        "names that workers have reached", lambda: project.shell("redis", "redis-cli -p 7001 llen reached"), "12"
    )
    eventually("page from the folder", lambda: project.get(PUBLISHED), "from the folder")
    connect = f"timeout {DROP_SECONDS} nc redis 7001 -e true && echo connected || echo dropped"
    eventually("connection within a network", lambda: project.shell("front", connect), "connected")
    eventually("connection from another network", lambda: project.shell("outsider", connect), "dropped")
    expect("page within a network", project.shell("outsider", "wget -qO- front"), "from the folder")
    return "workers on two hosts reach their queue by three names, with an image that only the first host has loaded"


def site(project: Project) -> str:
    server = project.up("--wait")
    expect(
        "page of the editor, when all is ready", project.shell("web", "cat /usr/share/nginx/html/new.html"), "written"
    )
    eventually("page of the image", lambda: project.get(PUBLISHED), "from the image")
    expect("bind mount", project.shell("editor", "cat /app/main.txt"), "from the folder")
    expect("volume inside the bind mount", project.shell("editor", "cat /app/modules/library.txt"), "from the image")
    expect("volume with nocopy", project.shell("editor", "ls /srv/samples"), "")
    project.shell("editor", "echo edited > /srv/pages/index.html")
    stop(server)
    project.up("--wait")
    eventually("page after a restart", lambda: project.get(PUBLISHED), "edited")
    return "volumes start with the files and the owner of the image, whose HEALTHCHECK orders the start"


def metrics(project: Project) -> str:
    project.up("--wait")
    send = "import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b'from the host', ('127.0.0.1', 9125))"

    def received() -> set[str]:
        project.first.host.run(stock_images.packaged("usr/bin/python3"), "-c", send)
        return project.log_lines("collector")

    eventually("datagrams", received, {"from the host", "from the sender"})
    expect("user and root", project.shell("collector", "id -u; touch /file 2>/dev/null || echo closed"), "70\nclosed")
    first = project.pods("collector")[0]["metadata"]["uid"]
    project.steer("delete", "pod", f"--namespace={project.name}", project.pod("collector"))
    eventually(
        "a new collector", lambda: {pod["metadata"]["uid"] == first for pod in project.pods("collector")}, {False}
    )
    eventually("datagrams for the new collector", received, {"from the host", "from the sender"})
    return "a flow of datagrams follows a replaced container, and a published UDP port reaches it"


def batch(project: Project) -> str:
    def runs() -> dict[str, int]:
        return {file.name: len(file.read_text().splitlines()) for file in (project.folder / "runs").iterdir()}

    project.up("--wait")
    expected = {"once": 1, "flaky": 2, "report": 2, "forever": 2}
    eventually("runs", runs, expected)
    project.steer("compose", "--profile=failing", "up", "--detach", "hopeless")
    eventually("runs with the profile", runs, expected | {"hopeless": 2})
    eventually("state after the last retry", lambda: list(project.container("hopeless")["state"]), ["terminated"])
    expect("the cause", "code 3" in why(project), True)
    expect("runs at the end", runs(), expected | {"hopeless": 2})
    return "each restart policy gives its number of runs, with include, extends, an override and a profile"


def why(project: Project) -> str:
    """Returns the diagnosis of a project that has a problem."""
    try:
        return project.steer("why", f"--namespace={project.name}")
    except subprocess.CalledProcessError as error:
        return str(error.output)


@dataclass(frozen=True)
class Application:
    """The check of the folder with the same name. It returns a summary."""

    check: Callable[[Project], str]
    images: tuple[str, ...]


APPLICATIONS = {
    "blog": Application(blog, ("nginx:1.27", "postgres:15")),
    "queue": Application(queue, ("busybox:1", "nginx:1.27", "redis:7")),
    "site": Application(site, ("nginx:1.27", "site:1")),
    "metrics": Application(metrics, ("python:3",)),
    "batch": Application(batch, ("busybox:1",)),
}


def archive_of(image: str, output: Path) -> Path:
    archive = output / f"{image.replace(':', '-')}.tar"
    if not archive.exists():
        made = site_image() if image == "site:1" else stock_images.STOCK[image]()
        archive.write_bytes(stock_images.archive(image, made))
    return archive


def passes(name: str, options: argparse.Namespace, root: bool) -> bool:
    """Runs and checks an application in a cluster of its own, and prints the result."""
    title = f"{name}-{'root' if root else 'user'}"
    start = time.monotonic()
    with ExitStack() as stack:
        project = Project(stack, options.output / title, name, options.steer, root)
        try:
            for image in APPLICATIONS[name].images:
                project.steer("image", "load", archive_of(image, options.output), f"--data-dir={project.first.data}")
            summary = APPLICATIONS[name].check(project)
        except (AssertionError, RuntimeError, TimeoutError, subprocess.CalledProcessError) as error:
            print(f"{title:13} failed: {error}\n{why(project)}", flush=True)
            return False
    print(f"{title:13} passed in {time.monotonic() - start:.0f} s: {summary}", flush=True)
    return True


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite compose-applications", description=__doc__)
    parser.add_argument("--only", action="append", choices=APPLICATIONS, help="an application; can be repeated")
    parser.add_argument("--as", dest="user", choices=("root", "user"), help="only with root, or only without")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> None:
    options = arguments()
    options.steer = options.steer.resolve()
    prepare(options.output)
    print(f"-- running the applications; logs are in {options.output}", flush=True)
    users = [options.user] if options.user else ["root", "user"]
    names = dict.fromkeys(options.only or APPLICATIONS)
    results = [passes(name, options, user == "root") for name in names for user in users]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
