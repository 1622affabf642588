"""One cluster, and the copies of applications in it, each with its namespace, its folder and its visitor."""

import http.client
import itertools
import json
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import stock_images
from cluster import TIMEOUT, wait
from life_machines import OWN_ADDRESS, Client, Machine, Result, Server
from mutation_applications import (
    COMPOSE,
    GATEWAY_PORT,
    MANIFESTS,
    TCP,
    Application,
    Files,
    Request,
    as_text,
    identity,
    workloads,
)
from mutation_report import Diagnosis, clock
from stock_images import Image

# Seconds between two visits, and for a response.
PAUSE = 2
PATIENCE = 8
# The last visits, of which most decide. A single one may fail on a busy machine.
VISITS = 3
MAX_PODS = "--max-pods=250"
# Only so many copies start at once, since a slow start would look like a fault.
STARTS = threading.Semaphore(6)


@dataclass(frozen=True)
class Visit:
    """The time at which a visit ended, and its problem or an empty text."""

    time: float
    problem: str


class Site:
    """A server with a node. It needs the network of an enclosure, which is free again once the stack is closed."""

    def __init__(self, stack: ExitStack, directory: Path, name: str, steer: Path, *flags: str) -> None:
        subprocess.run(["ip", "link", "add", "switch", "up", "type", "bridge"], check=True)
        stack.callback(subprocess.run, ["ip", "link", "delete", "switch"])
        subprocess.run(["ip", "address", "add", f"{OWN_ADDRESS}/24", "dev", "switch"], check=True)
        self.directory = directory
        self.server = server = Server(stack, directory, name, 1, steer)
        stack.callback(subprocess.run, ["ip", "link", "delete", "port1"])
        self.nodes: list[Machine] = [server]
        # The machine on which the applications' commands run.
        self.client: Machine = server
        server.boot(MAX_PODS, *flags)
        server.await_ready()
        self.tls = ssl.create_default_context(cafile=server.data / "ca.crt")
        self.ports = itertools.count(8100)

    def add_agent(self, name: str) -> None:
        server = self.server
        agent = Machine(server.host.stack, self.directory, name, len(self.nodes) + 1, server.binary)
        token = server.read("token", "create", "--token-only").output.strip()
        flags = (f"--server=https://{server.address}:6443", f"--token={token}", f"--data-dir={agent.folder}/data")
        agent.host.start_until("joined as", "agent", agent.binary, "agent", "--config=/dev/null", MAX_PODS, *flags)
        self.nodes.append(agent)
        wait(lambda: server.read("get", "nodes").output.count(" Ready ") == len(self.nodes), f"{name} is not ready")

    def add_laptop(self) -> None:
        """Runs later commands on a machine without a node. Otherwise, a published port pins its pod to the server."""
        laptop = Client(self.server.host.stack, self.directory, "laptop", 11, self.server.binary)
        laptop.connect(self.server, "--role=cluster-admin", "--all-namespaces")
        self.client = laptop

    def load(self, images: dict[str, Callable[[], Image]]) -> None:
        """Loads images into every node."""
        archive = self.directory / "image.tar"
        for image, make in images.items():
            archive.write_bytes(stock_images.archive(image, make()))
            for command in [
                node.start("image", "load", archive, f"--data-dir={node.folder}/data") for node in self.nodes
            ]:
                command.output()
            archive.unlink()

    def connect(self, port: int) -> socket.socket:
        """Connects to the first node that listens on a port. A published port is open only on its pod's node."""
        for node in self.nodes[:-1]:
            with suppress(ConnectionRefusedError):
                return socket.create_connection((node.address, port), PATIENCE)
        return socket.create_connection((self.nodes[-1].address, port), PATIENCE)


class Copy:
    def __init__(self, site: Site, application: Application, name: str) -> None:
        self.site = site
        self.application = application
        self.name = name
        self.host = f"{name}.localhost"
        self.port = next(site.ports)
        self.folder = site.directory / "projects" / name
        self.folder.mkdir(parents=True)
        self.files: Files = {}
        self.is_published = "@PORT@" in str(application.files)
        self.plain_port = GATEWAY_PORT if "HTTPRoute" in str(application.files) else 80
        self.requests = application.requests
        self.visits: list[Visit] = []

    def steer(self, *words: str) -> Result:
        """Runs a command in the folder. The result has the standard output, and after it the errors."""
        client = self.site.client
        command = client.host.command("env", f"--chdir={self.folder}", client.binary, *words)
        try:
            ended = subprocess.run(command, env=client.host.environment, capture_output=True, timeout=TIMEOUT)
        except subprocess.TimeoutExpired:
            return Result(-1, f"`steer {' '.join(words)}` has not ended within {TIMEOUT} s")
        return Result(ended.returncode, (ended.stdout + ended.stderr).decode(errors="replace"))

    def inside(self, *words: str) -> Result:
        return self.steer(*words, f"--namespace={self.name}")

    def json(self, *words: str) -> Any:
        output = self.inside(*words, "--output=json").output
        try:
            return json.JSONDecoder().raw_decode(output)[0]
        except ValueError as error:
            raise RuntimeError(f"`steer {' '.join(words)}` prints no JSON: {output}") from error

    def diagnose(self, *subject: str) -> Diagnosis:
        command = " ".join(["steer why", *subject, "-n", self.name])
        return Diagnosis(command, self.inside("why", *subject).output, self.json("why", *subject))

    def write(self, files: Files) -> None:
        for name in self.files.keys() - files.keys():
            (self.folder / name).unlink()
        for name, content in files.items():
            if content != self.files.get(name):
                text = as_text(name, content).replace("@HOST@", self.host).replace("@PORT@", str(self.port))
                path = self.folder / name
                path.parent.mkdir(exist_ok=True)
                path.write_text(text)
                path.chmod(0o755 if "cgi-bin" in path.parts else 0o644)
        self.files = files

    def create_namespace(self) -> None:
        """A Compose project creates its own."""
        if not self.application.is_compose:
            path = self.folder.with_suffix(".json")
            path.write_text(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.name}}))
            self.steer("apply", f"--filename={path}")

    def validate(self, files: Files) -> Result:
        """Finds most of the mutants that an apply would reject, without the cost of a start."""
        self.write(files)
        if self.application.is_compose:
            return self.steer("convert")
        return self.inside("apply", f"--filename={MANIFESTS}", "--dry-run")

    def apply(self, files: Files) -> Result:
        self.write(files)
        if self.application.is_compose:
            # A mutant that moves a volume has to run, so that there is something to diagnose.
            return self.steer("apply", f"--filename={COMPOSE}", "--allow-volume-change")
        return self.inside("apply", f"--filename={MANIFESTS}")

    def update(self, files: Files) -> Result:
        """Applies files as their author would: deletes what is gone, and restarts the readers of what has changed."""
        before = self.files
        result = self.apply(files)
        if result.code == 0 and self.application.is_compose:
            changed = [name for name in before if name != COMPOSE and before[name] != files.get(name)]
            for name, service in workloads(files).items():
                if any(f"./{Path(file).parts[0]}:" in str(service.get("volumes")) for file in changed):
                    self.steer("compose", "restart", name)
        elif result.code == 0:
            old, new = ({identity(item): item for item in one[MANIFESTS].values()} for one in (before, files))
            for name in old.keys() - new.keys():
                self.inside("delete", name.lower(), "--wait=false")
            for name in (name for name in old if old[name] != new.get(name)):
                self.restart_readers(name)
        return result

    def restart_readers(self, changed: str) -> None:
        kind, _, name = changed.partition("/")
        references = {
            "ConfigMap": [f"'{key}': {{'name': '{name}'" for key in ("configMap", "configMapRef")],
            "Secret": [f"'secretKeyRef': {{'name': '{name}'", f"'secretName': '{name}'"],
        }
        for workload in workloads(self.files).values():
            if any(reference in str(workload) for reference in references.get(kind, [])):
                self.inside("rollout", "restart", identity(workload).lower())

    def send_over_tcp(self, request: Request, number: int) -> str:
        try:
            with self.site.connect(self.port) as connection:
                connection.sendall(request.path.format(number).encode())
                reply = connection.makefile(errors="replace").read()
        except OSError as error:
            return f"TCP: {error!r}"
        return "" if (request.expected or "").format(number) in reply else f"TCP: {reply!r:.80}"

    def send(self, request: Request, number: int) -> str:
        """Returns the problem with the response, or an empty text."""
        if request.method == TCP:
            return self.send_over_tcp(request, number)
        has_tls = self.application.is_compose and not self.is_published
        port = self.port if self.is_published else 443 if has_tls else self.plain_port
        path = request.path.format(number)
        try:
            with closing(http.client.HTTPConnection(self.host)) as connection:
                connection.sock = self.site.connect(port)
                if has_tls:
                    connection.sock = self.site.tls.wrap_socket(connection.sock, server_hostname=self.host)
                connection.request(request.method, path)
                response = connection.getresponse()
                body = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            return f"{request.method} {path}: {error!r}"
        if request.expected is None or (response.status == request.status and request.expected.format(number) in body):
            return ""
        return f"{request.method} {path}: status {response.status}, {body!r:.80}"

    @contextmanager
    def visited(self) -> Iterator[None]:
        """Creates the namespace, and sends the application's requests again and again."""
        ended = threading.Event()

        def visit() -> None:
            for number in itertools.count(1000):
                if ended.wait(PAUSE):
                    return
                problems = (self.send(request, number) for request in self.requests)
                problem = next(filter(None, problems), "")
                self.visits.append(Visit(time.time(), problem))

        self.create_namespace()
        threading.Thread(target=visit, daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Like `visited`, and deletes the copy at the end."""
        try:
            with self.visited():
                yield
        finally:
            self.steer("delete", f"namespace/{self.name}", "--delete-volumes", "--wait=false")

    def outages(self) -> list[str]:
        """Describes each series of failed visits since the application first served."""
        served = itertools.dropwhile(lambda visit: visit.problem, self.visits)
        series = (list(visits) for failed, visits in itertools.groupby(served, lambda one: bool(one.problem)) if failed)
        return [f"{len(one)} from {clock(one[0].time)} to {clock(one[-1].time)} ({one[0].problem})" for one in series]

    def workloads(self) -> list[Any]:
        return list(self.json("get", "deployments,statefulsets")["items"])

    def problem(self) -> str:
        """Returns why the application does not work, or an empty text. A rollout that is stuck counts too."""
        failed = [visit.problem for visit in self.visits[-VISITS:] if visit.problem]
        if len(self.visits) < VISITS or 2 * len(failed) > VISITS:
            return f"requests fail: {failed[-1] if failed else 'none has ended'}"
        for item in self.workloads():
            counts = {item.get("status", {}).get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            if counts != {item["spec"]["replicas"]}:
                return f"requests succeed, but {identity(item)} is not rolled out"
        return ""

    def await_visits(self) -> None:
        """Waits until only new visits decide."""
        count = len(self.visits) + VISITS
        while len(self.visits) < count:
            time.sleep(PAUSE / 2)

    def await_working(self) -> None:
        deadline = time.monotonic() + TIMEOUT
        while problem := self.problem():
            if time.monotonic() > deadline:
                raise RuntimeError(f"it does not work without a fault: {problem}\n{self.state()}")
            time.sleep(PAUSE)

    def state(self) -> str:
        """Returns the pods and the ends of their logs."""
        parts = [self.inside("get", "pods").output]
        for pod in self.json("get", "pods")["items"]:
            for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
                words = ("logs", pod["metadata"]["name"], f"--container={container['name']}", "--tail=40")
                parts.append(f"$ steer {' '.join(words)}\n{self.inside(*words).output}")
        return "\n".join(parts)
