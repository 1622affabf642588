"""Plays the guides as they are printed, each on hosts of its own: see `cargo xtask suite guides`.

`transcript.py` has the notation. The hosts of a guide are on one network, with the addresses 192.0.2.1, 192.0.2.2 and
so on, in the order of their first commands. They share the working directory and the exported variables.

A guide that names Let's Encrypt or the CSI driver of the examples gets a stand-in: see `lets_encrypt.py` and
`disk_driver.py`. Both serve the first host on which root runs a command. A guide that sends alerts gets their receiver,
and one that uses SSH gets emulated servers: see `alertmanager.py` and `emulated_servers.py`.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import alertmanager
import builder
import debian_image
import disk_driver
import emulated_servers
import lets_encrypt
import object_store
import stock_registry
import transcript
from cluster import NOBODY, TIMEOUT, Host, Word, prepare
from enclosure import enclose
from transcript import Command, File, Step

ROOT = Path(__file__).resolve().parents[2]
REGISTRY_PORT = 5055
# The last part of the address of the emulated servers' registry.
REGISTRY_NUMBER = 55
# The suite `founding` plays this page, which shows only the standard output.
PLAYED_ELSEWHERE = ("kclone.md",)
# Seconds for which a command that only reads is repeated, since it may come too early.
PATIENCE = 90
READS = re.compile(
    r"(curl|cat|ls|grep) |(steer|kubectl)( --?[\w-]+[ =]\S+)* (compose )?"
    r"(get|describe|events|why|logs|exec|top|history|ps|auth|releases|cluster status|authority status|volume list)\b"
)
# Log lines, of which a busy host prints more.
LOG_LINE = re.compile(r"^\S+Z +(WARN|INFO) .*\n", re.MULTILINE)


def first_emulated_server(steps: list[Step]) -> str | None:
    lines = "\n".join(step.line for step in steps if isinstance(step, Command))
    return next(iter(emulated_servers.DESTINATION.findall(lines)), None)


def debian(options: argparse.Namespace) -> Path:
    return debian_image.build(options.output.parent / "debian")


class Terminal:
    """The hosts of one guide."""

    def __init__(self, stack: ExitStack, directory: Path, options: argparse.Namespace, steps: list[Step]) -> None:
        self.stack = stack
        self.directory = directory
        self.options = options
        self.hosts: dict[str | None, Host] = {}
        self.as_user: list[Word] = []
        self.folder = directory / "work"
        shutil.copytree(ROOT / "docs/examples", self.folder / "docs/examples")
        self.session = directory / "session"
        self.session.write_text(f"export PWD='{self.folder}'\n")
        for path in (self.session, self.folder, *self.folder.rglob("*")):
            os.chown(path, NOBODY, NOBODY)
        # The binary may have another name than `steer`.
        self.programs = directory.resolve() / "bin"
        self.programs.mkdir()
        (self.programs / "steer").symlink_to(options.steer)
        if options.released:
            shutil.copy(options.released, self.folder / "released-steer")
            shutil.copy(ROOT / "application/provisioning/src/units/steersman.service", self.folder)
        subprocess.run(["ip", "link", "add", "switch", "up", "type", "bridge"], check=True)
        self.names = transcript.hosts(steps)
        self.server = next((name for name in self.names if name), None)
        self.has_driver = transcript.mentions(steps, disk_driver.REQUEST)
        self.has_alertmanager = transcript.mentions(steps, alertmanager.REQUEST)
        if self.has_alertmanager:
            alertmanager.start(self.connected_host("alertmanager", alertmanager.NUMBER))
        emulated = first_emulated_server(steps)
        self.timeout = emulated_servers.TIMEOUT if emulated else TIMEOUT
        self.authority = None
        if transcript.mentions(steps, lets_encrypt.REQUEST):
            internet = self.connected_host("internet", lets_encrypt.NUMBER)
            self.authority = lets_encrypt.LetsEncrypt(internet, emulated or f"192.0.2.{self.number(self.server)}")
            if emulated and transcript.mentions(steps, object_store.REQUEST):
                object_store.start(self.connected_host("s3", lets_encrypt.OBJECT_STORE_NUMBER), self.authority)
        self.servers = self.emulate_servers() if emulated else None

    def emulate_servers(self) -> emulated_servers.Servers:
        self.hosts[None] = self.add_host(None)
        servers = emulated_servers.Servers(self.stack, debian(self.options), self.hosts[None])
        mirror = self.start_registry(self.connected_host("registry", REGISTRY_NUMBER), f"192.0.2.{REGISTRY_NUMBER}")
        servers.set_service_environment(builder.ENVIRONMENT | {"STEERSMAN_REGISTRY_MIRROR": mirror})
        if self.authority:
            servers.files["/etc/resolv.conf"] = f"nameserver {lets_encrypt.ADDRESS}"
            servers.files["/etc/ssl/certs/ca-certificates.crt"] = self.authority.roots.read_text()
        return servers

    def start_registry(self, host: Host, address: str) -> str:
        serve = (Path(stock_registry.__file__), self.options.output.parent / "stock-registry", str(REGISTRY_PORT))
        host.start_until("listening", "registry", sys.executable, "-B", *serve, address)
        return f"http://{address}:{REGISTRY_PORT}"

    def number(self, name: str | None) -> int:
        return self.names.index(name) + 1

    def connected_host(self, name: str, number: int) -> Host:
        host = Host(self.stack, self.directory, name)
        peer = ("peer", "name", "eth0", "netns", str(host.holder.pid))
        subprocess.run(
            ["ip", "link", "add", f"port{number}", "up", "master", "switch", "type", "veth", *peer], check=True
        )
        host.run("ip", "address", "add", f"192.0.2.{number}/24", "dev", "eth0")
        host.run("ip", "link", "set", "eth0", "up")
        host.run("ip", "route", "add", "default", "dev", "eth0")
        return host

    def add_host(self, name: str | None) -> Host:
        host = self.connected_host(name or "laptop", self.number(name))
        host.run("mount", "--types=tmpfs", "--options=mode=755", "tmpfs", "/run")
        host.overlay_etc()
        if name is None:
            self.as_user = host.add_user()
        host.environment["STEERSMAN_REGISTRY_MIRROR"] = self.start_registry(host, "127.0.0.1")
        host.environment["PATH"] = f"{self.programs}:{self.options.steer.parent}:{os.environ['PATH']}"
        builder.use_built_in(host)
        if self.has_alertmanager:
            alertmanager.announce(host)
        if self.authority:
            self.authority.serve(host)
        if self.has_driver and name == self.server:
            disk_driver.install(host)
        # Without `steer down`, the cgroups of root's pods would outlive the namespaces.
        self.stack.callback(self.run, Command(name, "steer down --grace 0", ""))
        return host

    def run(self, command: Command) -> str:
        if command.host not in self.hosts:
            self.hosts[command.host] = self.add_host(command.host)
        host = self.hosts[command.host]
        if self.servers:
            self.servers.start_those_in(command.line)
        save = f"unset HOME; export PWD; export -p > '{self.session}'"
        script = f". '{self.session}'; cd \"$PWD\"\n{command.line}\n{save}"
        words = host.command(*(() if command.host else self.as_user), "bash", "-c", script)
        # A program in the background would keep a pipe open.
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            process = subprocess.Popen(
                words, env=host.environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
            try:
                process.wait(self.timeout)
                remark = ""
            except subprocess.TimeoutExpired:
                process.kill()
                remark = f"(no end within {self.timeout} s)\n"
            output.seek(0)
            return LOG_LINE.sub("", output.read()) + remark

    def save(self, file: File) -> None:
        path = self.folder / file.name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(file.content)
        for owned in (path, path.parent):
            os.chown(owned, NOBODY, NOBODY)

    def play(self, command: Command) -> bool:
        """Runs a command until it prints what the guide shows. Reports another output."""
        patience = self.options.patience * self.timeout / TIMEOUT
        deadline = time.monotonic() + (patience if READS.match(command.line) else 0)
        while not transcript.matches(command.output, output := self.run(command)):
            if time.monotonic() > deadline:
                print(
                    f"$ {command.line}\n-- the guide shows:\n{command.output}-- it has printed:\n{output}", flush=True
                )
                return False
            time.sleep(1)
        if self.options.verbose:
            print(f"$ {command.line}\n{output}", end="", flush=True)
        return True


def play(page: Path, options: argparse.Namespace) -> bool:
    with ExitStack() as stack:
        steps = transcript.read(page.read_text())
        terminal = Terminal(stack, options.output / page.stem, options, steps)
        has_passed = True
        for step in steps:
            if isinstance(step, File):
                terminal.save(step)
            elif not terminal.play(step):
                has_passed = False
                if not options.keep_going:
                    break
        return has_passed


def passes(page: Path, options: argparse.Namespace) -> bool:
    """Plays a guide in an enclosure, which ends all that the guide has started, and prints the result."""
    if first_emulated_server(transcript.read(page.read_text())):
        # The enclosure has no network.
        debian(options)
    start = time.monotonic()
    if child := os.fork():
        has_passed = os.waitpid(child, 0)[1] == 0
        print(f"{page.name:32} {'passed' if has_passed else 'FAILED'} in {time.monotonic() - start:.0f} s", flush=True)
        return has_passed
    enclose()
    sys.exit(0 if play(page, options) else 1)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite guides", description=__doc__)
    parser.add_argument("pages", nargs="*", type=Path, help="the default is each guide with a block `console`")
    parser.add_argument("--verbose", action="store_true", help="print each command with its output")
    parser.add_argument("--keep-going", action="store_true", help="go on after a command with another output")
    parser.add_argument("--patience", type=int, default=PATIENCE, help="seconds for which a read is repeated")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--released", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> None:
    options = arguments()
    options.steer = options.steer.resolve()
    prepare(options.output)
    stock_registry.fill(options.output.parent / "stock-registry")
    guides = sorted(page for page in (ROOT / "docs/guides").rglob("*.md") if page.name not in PLAYED_ELSEWHERE)
    pages = options.pages or [page for page in guides if "```console" in page.read_text()]
    results = [passes(page, options) for page in pages]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
