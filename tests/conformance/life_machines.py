"""The machines of a small team: servers that can lose their power, and clients without a node."""

import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import stock_images
from cluster import TIMEOUT, Host, Word, wait

NAMESPACE = "shop"
PROJECT = Path(__file__).resolve().parent / "shop"
# Its key is much cheaper to derive than one from `restic init`.
EMPTY_REPOSITORY = PROJECT.parents[1] / "system/tests/processes/backups/empty-repository"
# The address of this process, which is the switch and sends the requests of visitors.
OWN_ADDRESS = "192.0.2.100"
# Seconds for a command. It is longer than the limits of a release, so that those show their cause first.
COMMAND_TIMEOUT = 900
# Each boot has its own processes and mounts, which end with its process 1. That shell also reaps the orphans.
BOOT = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit', "init")


@dataclass(frozen=True)
class Result:
    code: int
    output: str


class Command:
    """A command that runs. Its two streams go to one file."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self.process = process
        self.log = log

    def await_text(self, pattern: str) -> None:
        """Waits until the command has printed a match of a pattern, or has ended."""
        while not re.search(pattern, self.log.read_text()) and self.process.poll() is None:
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(0.02)

    def result(self) -> Result:
        return Result(self.process.wait(COMMAND_TIMEOUT), self.log.read_text())

    def output(self) -> str:
        """Returns the output of a command that has to succeed."""
        result = self.result()
        if result.code != 0:
            raise AssertionError(f"{self.log} ends with the exit code {result.code}:\n{result.output}")
        return result.output


class Machine:
    """A host at the switch."""

    def __init__(self, stack: ExitStack, directory: Path, name: str, number: int, steer: Path) -> None:
        self.name = name
        self.address = f"192.0.2.{number}"
        self.binary = steer
        self.host = Host(stack, directory, name)
        self.folder = self.host.directory
        self.commands = 0
        peer = ("peer", "name", "eth0", "netns", str(self.host.holder.pid))
        link = ("ip", "link", "add", "name", f"port{number}", "up", "master", "switch", "type", "veth", *peer)
        subprocess.run(link, check=True)
        self.host.run("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        self.host.run("ip", "link", "set", "eth0", "up")

    def start(self, *words: Word, program: Word | None = None) -> Command:
        """Starts `steer` or another program, with a log of its own."""
        self.commands += 1
        name = f"{self.commands:04}-{words[0]}"
        process = self.host.start(name, "env", f"--chdir={self.folder}", program or self.binary, *words)
        return Command(process, self.host.directory / f"{name}.log")

    def steer(self, *words: Word) -> str:
        return self.start(*words).output()

    def read(self, *words: Word) -> Result:
        """Runs a command of `steer` that changes nothing, and returns its standard output or else its error."""
        command = self.host.command("env", f"--chdir={self.folder}", self.binary, *words)
        ended = subprocess.run(command, env=self.host.environment, capture_output=True, text=True, timeout=TIMEOUT)
        return Result(ended.returncode, ended.stdout or ended.stderr)


def child_of(parent: int) -> int:
    """Returns the oldest child of a process."""
    children = []
    for status in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = status.read_text().rpartition(")")[2].split()
            if int(fields[1]) == parent:
                children.append((int(fields[19]), int(status.parent.name)))
    return min(children)[1]


class Server(Machine):
    """A server with a node."""

    def __init__(self, stack: ExitStack, directory: Path, name: str, number: int, steer: Path) -> None:
        super().__init__(stack, directory, name, number, steer)
        self.data = self.host.directory / "data"
        self.host.environment |= {"STEERSMAN_DATA_DIR": str(self.data), "KUBECONFIG": str(self.data / "kubeconfig")}
        self.access_log = self.host.directory / "access.log"
        self.host.environment["STEERSMAN_GATEWAY_ACCESS_LOG"] = str(self.access_log)
        self.boots = 0
        # The flags for the backup repository, if the cluster has one.
        self.repository: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    def boot(self, *flags: str) -> None:
        """Starts the server. It does not wait, since a server may need the others to become ready."""
        self.boots += 1
        words = ("up", "--config=/dev/null", "--listen=0.0.0.0:6443", f"--advertise-address={self.address}", *flags)
        self.process = self.host.start(
            f"boot-{self.boots}", *BOOT, self.binary, *words, *self.repository, "--dashboard=off"
        )
        # This runs before the host's own callback, whose signal `unshare` does not pass on.
        self.host.stack.callback(self.shut_down)

    def lose_disk(self) -> None:
        self.data.rename(self.data.with_name(f"data-until-boot-{self.boots}"))

    def await_ready(self) -> None:
        log = self.host.directory / f"boot-{self.boots}.log"
        wait(lambda: "ready: " in log.read_text() or not self.is_on(), f"{self.name} does not start: see {log}")
        if not self.is_on():
            raise AssertionError(f"{self.name} has ended:\n{log.read_text()}")

    def gateway_errors(self) -> list[str]:
        """Returns the access log's lines for failed requests. They include the cause, which visitors do not see."""
        lines = self.access_log.read_text().splitlines() if self.access_log.exists() else []
        return [line for line in lines if '"error":' in line]

    def is_on(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def shut_down(self) -> None:
        """Lets `steer` stop its pods, and then ends all other processes."""
        if self.process and self.is_on():
            os.kill(child_of(child_of(self.process.pid)), signal.SIGTERM)
            self.process.wait(COMMAND_TIMEOUT)

    def cut_power(self) -> None:
        """Kills all processes at once. Unlike in a real power cut, their writes all reach the disk."""
        if self.process and self.is_on():
            os.kill(child_of(self.process.pid), signal.SIGKILL)
            self.process.wait(COMMAND_TIMEOUT)


def shut_down(servers: list[Server]) -> None:
    """Stops servers at once, since each waits some seconds for a leader that is gone."""
    with ThreadPoolExecutor() as threads:
        list(threads.map(Server.shut_down, servers))


class Client(Machine):
    """A machine without a node, with a grant and a copy of the project."""

    def connect(self, server: Server, *rights: str) -> None:
        kubeconfig = self.host.directory / "kubeconfig"
        grant = server.read("access", "grant", self.name, "--remote", *rights)
        if grant.code != 0:
            raise AssertionError(f"{self.name} gets no grant: {grant.output}")
        kubeconfig.write_text(grant.output)
        self.host.environment["KUBECONFIG"] = str(kubeconfig)
        self.folder = Path(shutil.copytree(PROJECT, self.host.directory / "shop"))


class Team:
    """The servers of one cluster, an administrator's laptop, and a pipeline that may edit one namespace."""

    def __init__(
        self, stack: ExitStack, directory: Path, steer: Path, names: list[str], *, has_repository: bool = False
    ) -> None:
        """Needs the network of an enclosure. The names of the servers are also those of their cgroups."""
        subprocess.run(["ip", "link", "add", "switch", "up", "type", "bridge"], check=True)
        subprocess.run(["ip", "address", "add", f"{OWN_ADDRESS}/24", "dev", "switch"], check=True)
        self.laptop = Client(stack, directory, "laptop", 11, steer)
        self.pipeline = Client(stack, directory, "pipeline", 12, steer)
        self.servers = [Server(stack, directory, name, number, steer) for number, name in enumerate(names, 1)]
        self.postgres = directory / "postgres.tar"
        self.postgres.write_bytes(stock_images.archive("postgres:15", stock_images.postgres()))
        if has_repository:
            self.add_repository(directory)
        first = self.servers[0]
        self.found_cluster(first)
        self.authority = Path(shutil.copy(first.data / "ca.crt", directory))
        self.laptop.connect(first, "--role=cluster-admin", "--all-namespaces")
        self.pipeline.connect(first, "--role=edit", f"--namespace={NAMESPACE}")

    def add_repository(self, directory: Path) -> None:
        """Gives all servers a backup repository in a shared directory."""
        shutil.copytree(EMPTY_REPOSITORY, directory / "repository")
        (directory / "backup.key").write_text("not-a-secret")
        for server in self.servers:
            server.repository = [
                f"--backup-repository={directory}/repository",
                f"--backup-key-file={directory}/backup.key",
            ]
            server.host.environment["PATH"] = f"{os.environ['STEERSMAN_RESTIC']}:{server.host.environment['PATH']}"

    def found_cluster(self, first: Server) -> None:
        """Starts a server, and lets the others join it with new data directories."""
        first.boot()
        first.await_ready()
        # This stands in for a registry. The other nodes copy the image when they need it.
        first.steer("image", "load", self.postgres, f"--data-dir={first.data}")
        for server in self.servers:
            if server is not first:
                token = first.read("cluster", "add", "--token-only").output.strip()
                server.boot(f"--join=https://{first.address}:6443", f"--token={token}")
                server.await_ready()
        first.host.stack.callback(shut_down, self.servers)
        if (count := len(self.servers)) > 1:
            wait(lambda: f"voters: {count}," in first.read("cluster", "status").output, "a server gets no vote")
        wait(lambda: first.read("get", "nodes").output.count(" Ready ") == count, "the nodes are not ready")
