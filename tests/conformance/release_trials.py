"""A row of the suite `releases`, the cluster that all rows share, and the trial that plays one row and checks it."""

import re
import ssl
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import stock_images
from cluster import REGISTRY, TIMEOUT
from life_machines import OWN_ADDRESS, Command, Machine, Result, Server
from release_images import IMAGES, fill_registry
from release_projects import NAME, NEW, OLD, Project
from release_visitors import Request, Visit, Visitors, send

SCRIPTS = Path(__file__).resolve().parent
WEBHOOK_PORT = 9099
# Seconds for a command. It exceeds the default `--timeout`, so that a release reports its own failure first.
COMMAND_TIMEOUT = 420
# Seconds that the gateway may lag behind the end of a command, and the correct responses that must follow in a row.
SETTLING_TIME = 5
PROBES = 3

# A gateway never repeats a POST that a pod has seen, so the orders show losses that a retry would hide.
PAGE = Request()
ORDER = Request("/api/orders", method="POST")


class Wrong(Exception):
    """The product did something after which the row cannot continue."""


@dataclass(frozen=True)
class Row:
    name: str
    first: Project
    second: Project
    # The options of the second `steer deploy`, its exit code, and regular expressions that its output has to match.
    options: tuple[str, ...]
    code: int
    texts: tuple[str, ...]
    visitors: tuple[Request, ...] = (PAGE, ORDER)
    # True if visitors may see errors, because only their requests reveal the fault or the service stops first.
    may_lose_requests: bool = False
    # The request that shows which version is live, and the one that replaces it if the release succeeds.
    probe: Request = PAGE
    new_probe: Request | None = None
    # The version that responds if the release succeeds. It is `OLD` if the release leaves the web server unchanged.
    new_version: str = NEW
    # Seconds of traffic before the second release.
    lead_time: float = 4
    # A project that another team has deployed to its own namespace.
    neighbour: Project | None = None
    is_admin: bool = False
    first_options: tuple[str, ...] = ()
    # Replaces `Trial.release`, in a scenario with further steps.
    steps: Callable[["Trial"], None] | None = None


class Site:
    """A server with a registry and a webhook on its loopback, and a pipeline's machine without a node."""

    def __init__(self, stack: ExitStack, directory: Path, name: str, steer: Path, rows: list[Row]) -> None:
        """Needs the network of an enclosure. It loads only the images of these rows, so nginx rows need no Node.js."""
        subprocess.run(["ip", "link", "add", "switch", "up", "type", "bridge"], check=True)
        subprocess.run(["ip", "address", "add", f"{OWN_ADDRESS}/24", "dev", "switch"], check=True)
        self.directory = directory
        self.pipeline = Machine(stack, directory, "pipeline", 12, steer)
        self.server = server = Server(stack, directory, name, 1, steer)
        python = (sys.executable, "-B")
        registry = directory / "registry"
        fill_registry(registry)
        port = REGISTRY.partition(":")[2]
        server.host.start_until("listening", "registry", *python, SCRIPTS / "stock_registry.py", registry, port)
        server.host.start_until("listening", "webhook", *python, SCRIPTS / "release_webhook.py", str(WEBHOOK_PORT))
        self.webhook_log = server.host.directory / "webhook.log"
        webhook = f"--findings-webhook=slack+http://127.0.0.1:{WEBHOOK_PORT}/hook"
        server.boot("--max-pods=250", f"--insecure-registry={REGISTRY}", webhook)
        server.await_ready()
        archive = directory / "image.tar"
        files = str([(row.first, row.second, row.neighbour) for row in rows])
        for image, make in IMAGES.items():
            if f'"{image}"' in files:
                archive.write_bytes(stock_images.archive(image, make()))
                server.steer("image", "load", archive, f"--data-dir={server.data}")
                archive.unlink()
        self.tls = ssl.create_default_context(cafile=server.data / "ca.crt")


class Checkout:
    """A project's folder on the pipeline's machine, with a grant for the namespace of the same name."""

    def __init__(self, site: Site, name: str) -> None:
        self.site = site
        self.name = name
        self.logs = site.directory / "rows" / name
        self.folder = self.logs / name
        self.folder.mkdir(parents=True)
        self.kubeconfig = self.logs / "kubeconfig"
        self.commands: list[Command] = []
        # What the product got wrong.
        self.problems: list[str] = []

    def connect(self, *, is_admin: bool = False) -> None:
        rights = (
            ("--role=cluster-admin", "--all-namespaces") if is_admin else ("--role=edit", f"--namespace={self.name}")
        )
        grant = self.site.server.read("access", "grant", self.name, "--remote", *rights)
        if grant.code != 0:
            raise Wrong(f"the grant failed: {grant.output}")
        self.kubeconfig.write_text(grant.output)

    def expand(self, text: str) -> str:
        return text.replace(NAME, self.name)

    def write(self, project: Project) -> None:
        for path in self.folder.iterdir():
            path.unlink()
        for name, text in project.items():
            (self.folder / name).write_text(self.expand(text))

    def start(self, *words: str) -> Command:
        """Starts `steer`, with its output in a numbered log."""
        machine = self.site.pipeline
        log = self.logs / f"{len(self.commands) + 1:02}-{words[0]}"
        environment = ("env", f"--chdir={self.folder}", f"KUBECONFIG={self.kubeconfig}")
        process = machine.host.start(str(log), *environment, machine.binary, *map(self.expand, words))
        self.commands.append(Command(process, log.with_suffix(".log")))
        return self.commands[-1]

    def finish(self, command: Command, timeout: float = COMMAND_TIMEOUT) -> Result:
        try:
            command.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Wrong(f"{command.log.stem} did not end within {timeout} s") from None
        result = command.result()
        if result.code == 0 and re.search(r"\bFAIL\b", result.output):
            self.problems.append(f"{command.log.stem} printed FAIL and exited with 0")
        return result

    def steer(self, *words: str) -> Result:
        return self.finish(self.start(*words))

    def deploy_first(self, project: Project, *options: str) -> None:
        self.write(project)
        if self.steer("deploy", "--observe=0s", *options).code != 0:
            raise Wrong(f"the first release of {self.name} failed")

    def remove(self) -> None:
        for command in self.commands:
            command.process.kill()
        self.site.server.read("delete", f"namespace/{self.name}", "--delete-volumes", "--wait=false")


class Trial(Checkout):
    def __init__(self, site: Site, row: Row) -> None:
        super().__init__(site, row.name)
        self.row = row
        self.visitors = Visitors(row.visitors, self.visit)
        # The exit code of the command under test, and the seconds that the row's steps took.
        self.code: int | None = None
        self.duration = 0.0

    def play(self) -> None:
        row = self.row
        with ExitStack() as stack:
            try:
                if row.neighbour:
                    neighbour = Checkout(self.site, f"neighbour-{row.name}")
                    stack.callback(neighbour.remove)
                    neighbour.connect()
                    neighbour.deploy_first(row.neighbour)
                stack.callback(self.remove)
                stack.callback(self.save_state)
                self.connect(is_admin=row.is_admin)
                self.deploy_first(row.first, *row.first_options)
                self.start_visitors()
                began = time.monotonic()
                (row.steps or Trial.release)(self)
                self.duration = time.monotonic() - began
                self.check_visits()
            except Wrong as error:
                self.problems.append(str(error))

    def visit(self, request: Request, number: int = 0) -> Visit:
        return send(request, self.expand(request.host), self.site.server.address, self.site.tls, number)

    def start_visitors(self) -> None:
        """Without visitors, the site gets no request at all before its second release."""
        if not self.row.visitors:
            return
        for request in self.row.visitors:
            if request.status and (wrong := self.await_response(request, None, TIMEOUT)):
                raise Wrong(f"the first release does not work: {wrong}")
        self.visitors.start()
        time.sleep(self.row.lead_time)

    def release(self) -> None:
        """Deploys the second version, and checks that visitors get the version that the exit code reports."""
        row = self.row
        self.write(row.second)
        self.check_result(self.steer("deploy", *row.options))
        if self.code == 0:
            self.check_live(row.new_version, row.new_probe)
        else:
            self.check_live(OLD)

    def check_result(self, result: Result) -> None:
        self.code = result.code
        if result.code != self.row.code:
            self.problems.append(f"exited with {result.code} instead of {self.row.code}")
        else:
            self.check_texts("the output", result.output, *self.row.texts)

    def missing(self, output: str, *texts: str) -> list[str]:
        return [text for text in map(self.expand, texts) if not re.search(text, output)]

    def check_texts(self, source: str, output: str, *texts: str) -> None:
        self.problems += (f"{source} lacks `{text}`" for text in self.missing(output, *texts))

    def await_response(self, request: Request, version: str | None, seconds: float) -> Visit | None:
        """Waits for several correct responses in a row. Returns a wrong one if it was requested after the time."""
        deadline = time.monotonic() + seconds
        correct = 0
        while correct < PROBES:
            is_late = time.monotonic() > deadline
            visit = self.visit(request)
            if not visit.has_failed and version in (None, visit.version):
                correct += 1
            elif is_late:
                return visit
            else:
                correct = 0
                time.sleep(0.5)
        return None

    def check_live(self, version: str, probe: Request | None = None, seconds: float = SETTLING_TIME) -> None:
        if wrong := self.await_response(probe or self.row.probe, version, seconds):
            self.problems.append(f"the {version} version is not live: {wrong}")

    def check_visits(self) -> None:
        self.visitors.stop()
        if self.row.may_lose_requests:
            return
        visits = self.visitors.visits
        if failed := [visit for visit in visits if visit.has_failed]:
            self.problems.append(f"{len(failed)} of {len(visits)} requests failed, first: {failed[0]}")
        elif self.row.code != 0 and (strays := [visit for visit in visits if visit.version == NEW]):
            self.problems.append(f"the bad version received traffic: {strays[0]}")

    def save_state(self) -> None:
        self.visitors.stop()
        (self.logs / "visits.log").write_text("".join(f"{visit}\n" for visit in self.visitors.visits))
        if self.problems:
            commands = (["releases", "--output=wide"], ["get", "pods"], ["get", "events"], ["why"])
            outputs = (self.site.server.read(*words, f"--namespace={self.name}").output for words in commands)
            (self.logs / "state.log").write_text("\n".join(outputs))
