"""A cluster of two nodes, on hosts that are namespaces of this machine without a route outward."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from stock_images import packaged

# Each host has its own registry, with the same files.
REGISTRY = "127.0.0.1:5055"
ADDRESSES = ("192.0.2.1", "192.0.2.2")
# Seconds for a start or a stop: far more than a debug build needs on a busy machine.
TIMEOUT = 180
NOBODY = 65534
HOST_PROGRAMS = "/var/lib/host"

Word = str | Path


class Host:
    """Network, mount and UTS namespaces. They and their programs end when the stack is closed."""

    def __init__(self, stack: ExitStack, directory: Path, name: str) -> None:
        self.stack = stack
        self.directory = directory / name
        self.directory.mkdir(parents=True)
        # Without the settings, proxies and registry accounts of the user.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory)}
        holder = ["unshare", "--net", "--mount", "--uts", "sh", "-c", "echo && exec cat"]
        self.holder = stack.enter_context(subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not self.holder.stdout or not self.holder.stdout.readline():
            raise RuntimeError("cannot create the namespaces of a host")
        self.run("hostname", name)
        self.run("ip", "link", "set", "lo", "up")
        # Nothing listens there, so outside names fail at once.
        resolver = self.directory / "resolv.conf"
        resolver.write_text(f"nameserver {ADDRESSES[0]}\n")
        self.run("mount", "--bind", resolver, "/etc/resolv.conf")
        # Tests write there through `hostPath` volumes, and nodes link their logs and the kubelet's directory.
        self.run("mount", "--types=tmpfs", "tmpfs", "/var/lib")
        for shared in ("/tmp", "/var/log"):
            if not self.directory.resolve().is_relative_to(shared):
                self.run("mount", "--types=tmpfs", "tmpfs", shared)
        # The suite looks for a host by process 1 and by the kubelet's process. Its images ask this program instead.
        pidof = self.directory / "pidof"
        pidof.write_text(f"#!/bin/sh\necho {self.holder.pid}\n")
        self.run("install", "-D", pidof.resolve(), f"{HOST_PROGRAMS}/pidof")

    def command(self, *words: Word) -> list[Word]:
        return ["nsenter", f"--target={self.holder.pid}", "--net", "--mount", "--uts", *words]

    def run(self, *words: Word) -> str:
        """Runs a command, and returns its output."""
        return subprocess.check_output(self.command(*words), env=self.environment, text=True)

    def drop_root(self) -> list[Word]:
        """Prepares this host for a program without root, and returns the words before its command."""
        self.run("mount", "--types=tmpfs", "--options=mode=755", "tmpfs", "/dev/net")
        self.run("mknod", "--mode=666", "/dev/net/tun", "c", "10", "200")
        os.chown(self.directory, NOBODY, NOBODY)
        return ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--pdeathsig=keep"]

    def overlay_etc(self) -> None:
        """Gives this host an `/etc` whose changes are its own."""
        changes, work = "/var/lib/etc-changes", "/var/lib/etc-work"
        self.run("mkdir", changes, work)
        self.run("cp", "/etc/resolv.conf", changes)
        layers = f"--options=lowerdir=/etc,upperdir={changes},workdir={work}"
        self.run("mount", "--types=overlay", layers, "overlay", "/etc")

    def add_user(self) -> list[Word]:
        """Like `drop_root`, with subordinate IDs and the programs that map them. It needs `overlay_etc`."""
        self.run("sh", "-c", f"echo {NOBODY}:700000:65536 | tee /etc/subuid > /etc/subgid")
        mappers = (packaged(f"usr/bin/{name}") for name in ("newuidmap", "newgidmap"))
        self.run("mount", "--types=tmpfs", "--options=mode=755", "tmpfs", "/usr/local/bin")
        self.run("install", "--mode=4755", *mappers, "/usr/local/bin")
        return self.drop_root()

    def start(self, name: str, *words: Word) -> subprocess.Popen[bytes]:
        """Starts a program, with its output in `name.log`."""
        with (self.directory / f"{name}.log").open("wb") as log:
            command = self.command("setpriv", "--pdeathsig=TERM", *words)
            process = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.stack.callback(stop, process)
        return process

    def start_until(self, ready: str, name: str, *words: Word) -> subprocess.Popen[bytes]:
        """Starts a program, and waits until it has printed `ready`."""
        process = self.start(name, *words)
        log = self.directory / f"{name}.log"
        wait(lambda: ready in log.read_text() or process.poll() is not None, f"{name} does not start: see {log}")
        if process.poll() is not None:
            raise RuntimeError(f"{name} has ended: see {log}")
        return process


def prepare(output: Path) -> None:
    """Prepares this process for running clusters, and empties the directory for their files."""
    if os.geteuid() != 0:
        sys.exit("the tests create network namespaces: run them as root")
    if output.resolve().is_relative_to("/var/lib"):
        sys.exit("the hosts of the tests have their own /var/lib: set CARGO_TARGET_DIR to a directory outside it")
    # Unwinds the stack, which stops the clusters.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if output.exists():
        shutil.rmtree(output)
    output.mkdir(parents=True)


def wait(condition: Callable[[], bool], problem: str, timeout: int = TIMEOUT) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(problem)
        time.sleep(0.5)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()


class Daemon:
    """A server or an agent, which can be stopped and started again with the same command."""

    def __init__(self, host: Host, ready: str, *words: Word) -> None:
        self.host = host
        self.ready = ready
        self.words = words
        self.restarts = 0
        self.process = host.start_until(ready, "steer", *words)

    def stop(self, how: signal.Signals) -> None:
        self.process.send_signal(how)
        self.process.wait(TIMEOUT)

    def start_again(self) -> None:
        self.restarts += 1
        self.process = self.host.start_until(self.ready, f"steer-{self.restarts}", *self.words)


class Cluster:
    """`steer up` with two nodes, or with one and an agent on a second host."""

    def __init__(
        self,
        stack: ExitStack,
        directory: Path,
        options: Namespace,
        images: Path,
        *,
        root: bool = True,
        flags: tuple[str, ...] = (),
    ) -> None:
        hosts, steer, tools = options.hosts, options.steer, options.tools
        network = f"--pod-network={options.pod_network}"
        self.directory = directory
        self.first = Host(stack, directory, "first")
        # Without a node, it is only the other end of the link.
        self.second = second = Host(stack, directory, "second")
        peer = ("peer", "name", "eth0", "netns", str(second.holder.pid))
        self.first.run("ip", "link", "add", "eth0", "type", "veth", *peer)
        for host, address in zip((self.first, second), ADDRESSES, strict=True):
            host.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
            host.run("ip", "link", "set", "eth0", "up")

        settings = directory / "registry.yaml"
        storage = {"filesystem": {"rootdirectory": str(images)}}
        settings.write_text(json.dumps({"version": "0.1", "http": {"addr": REGISTRY}, "storage": storage}))
        for host in (self.first, second)[:hosts]:
            host.start_until("listening on", "registry", tools / "sysroot/usr/bin/docker-registry", "serve", settings)

        data = self.first.directory / "data"
        self.kubeconfig = data / "kubeconfig"
        self.first.environment["KUBECONFIG"] = str(self.kubeconfig)
        server = Daemon(
            self.first,
            "ready: ",
            *(() if root else self.first.drop_root()),
            *(steer, "up", "--config=/dev/null", f"--data-dir={data}", f"--nodes={3 - hosts}", "--dashboard=off"),
            "--runtimes=container,process,task,test-handler=container",
            *("--listen=0.0.0.0:6443", f"--advertise-address={ADDRESSES[0]}", network, *flags),
        )
        self.daemons = [server]
        if hosts == 2:
            token = self.first.run(steer, "token", "create").strip()
            agent = Daemon(
                second,
                "joined as",
                *(() if root else second.drop_root()),
                *(steer, "agent", "--config=/dev/null", f"--data-dir={second.directory / 'data'}"),
                "--node-runtimes=container,process,test-handler=container",
                *(f"--server=https://{ADDRESSES[0]}:6443", f"--token={token}", network, *flags),
            )
            self.daemons.append(agent)
        self.wait_for_nodes()

    def wait_for_nodes(self) -> None:
        wait(lambda: self.first.run("kubectl", "get", "nodes").count(" Ready ") == 2, "the nodes are not ready")

    def restart(self, how: signal.Signals) -> None:
        """Restarts `steer` on every host. Containers keep running after SIGKILL, and are restarted after SIGTERM."""
        for daemon in reversed(self.daemons):
            daemon.stop(how)
        for daemon in self.daemons:
            daemon.start_again()
        self.wait_for_nodes()


class SimulatedCluster:
    """`steer test-cluster` with three nodes."""

    def __init__(self, stack: ExitStack, directory: Path, steer: Path, version: str) -> None:
        self.directory = directory
        self.first = Host(stack, directory, "first")
        self.kubeconfig = self.first.directory / "kubeconfig"
        flags = ("--nodes=3", "--runtime-handler=test-handler", f"--kubernetes-version={version}")
        process = subprocess.Popen(self.first.command(steer, "test-cluster", *flags), stdout=subprocess.PIPE)
        stack.callback(stop, process)
        self.kubeconfig.write_bytes(process.stdout.read() if process.stdout else b"")
