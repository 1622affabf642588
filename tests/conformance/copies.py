"""Copies the volumes of PostgreSQL, SQLite and a mapped file under load, while parts are killed and disks are full.

Each copy is one `steer backup save` under one fault. It may fail, and is then repeated without the fault. But
every archive that it leaves must show one moment, and no container may stay frozen. Each disk that is filled must
make at least one backup fail.
"""

import argparse
import itertools
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path

import writers
from cluster import TIMEOUT, Word, prepare, stop, wait

CLAIMS = {"postgres": ("tables", "log"), "sqlite": ("sqlite",), "mapped": ("mapped",)}
VICTIMS = ("agent", "shims", "server", "client")
STEPS = ("pause", "copy", "apply", "archive")
DISKS = ("standby", "backup", "spool")
FAULTS = [
    "none",
    *(f"kill {victim} {step}" for victim, step in itertools.product(VICTIMS, STEPS)),
    *(f"fill {disk}" for disk in DISKS),
]
# Three times the part of a capture that stays in memory.
BALLAST_BYTES = 24 << 20
# The messages about a full disk, and the outcome of a copy that has met one.
NO_ROOM = re.compile(rb"No space left on device|MiB (must remain )?free")
WAS_FULL = "failed for lack of room, and was repeated"
# Set in the process that has namespaces of its own.
INSIDE = "STEERSMAN_COPIES_INSIDE"


def run(*words: Word) -> None:
    subprocess.run(words, check=True, stdin=subprocess.DEVNULL)


@contextmanager
def tmpfs(path: Path, size: str) -> Iterator[None]:
    path.mkdir(exist_ok=True)
    run("mount", "--types=tmpfs", f"--options=size={size},mode=755", "tmpfs", path)
    try:
        yield
    finally:
        run("umount", "--lazy", path)


def isolate(scratch: Path) -> None:
    """Gives this namespace a loopback interface, and a `/dev` and `/var/log` of its own."""
    run("ip", "link", "set", "lo", "up")
    run("mount", "--types=tmpfs", "tmpfs", "/var/log")
    devices = scratch / "dev"
    devices.mkdir()
    run("mount", "--types=tmpfs", "--options=mode=755", "tmpfs", devices)
    for name in ("null", "zero", "random", "urandom"):
        (devices / name).touch()
        run("mount", "--bind", f"/dev/{name}", devices / name)
    (devices / "shm").mkdir()
    (devices / "shm").chmod(0o1777)
    run("mount", "--move", devices, "/dev")


def processes() -> Iterator[Path]:
    """Yields the other processes in the network namespace of this script, all of which it has started."""
    own = Path("/proc/self/ns/net").readlink()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if int(process.name) != os.getpid() and (process / "ns/net").readlink() == own:
                yield process


def kill(which: Callable[[Path], bool]) -> None:
    for process in list(processes()):
        with suppress(OSError):
            if which(process):
                os.kill(int(process.name), signal.SIGKILL)


def freezers() -> set[Path]:
    """Returns the files that freeze the cgroups of the containers."""
    mounts = (line.split() for line in Path("/proc/mounts").read_text().splitlines())
    root = next(Path(fields[1]) for fields in mounts if fields[2] == "cgroup2")
    found = set()
    for process in processes():
        with suppress(OSError):
            for line in (process / "cgroup").read_text().splitlines():
                if line.startswith("0::") and "/pod-" in line:
                    found.add(root / line.removeprefix("0::/") / "cgroup.freeze")
    return found


def is_any_frozen(files: set[Path]) -> bool:
    for file in files:
        with suppress(OSError):
            if file.read_text() == "1\n":
                return True
    return False


class Run:
    """A server, an agent, and the writers on that agent."""

    def __init__(self, stack: ExitStack, options: argparse.Namespace, scratch: Path) -> None:
        self.steer: Path = options.steer
        self.output: Path = options.output
        self.scratch = scratch
        self.volumes = self.output / "agent/nodes/worker/volumes"
        self.backups = self.output / "backups"
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.output)}
        self.environment["KUBECONFIG"] = str(self.output / "server/kubeconfig")
        self.postgres = self.provide_postgres(options.postgres)
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        stack.callback(self.stop)
        self.start("server")
        self.token = self.client("token", "create", f"--data-dir={self.output / 'server'}").strip()
        self.start("agent")
        self.client("apply", "--filename=-", text=json.dumps(self.claims()))
        self.start_writers()
        claims = json.loads(self.client("get", "persistentvolumeclaims", "--output=json"))["items"]
        self.names: dict[str, str] = {claim["metadata"]["name"]: claim["spec"]["volumeName"] for claim in claims}
        markers = [self.volumes / self.names[claims[0]] / "filled" for claims in CLAIMS.values()]
        wait(lambda: all(marker.exists() for marker in markers), f"the writers do not start: see {self.output}")

    def provide_postgres(self, root: Path) -> dict[str, str]:
        """Returns the environment for PostgreSQL's programs, in a place that every user can reach."""
        libraries = []
        if root != Path("/"):
            (self.scratch / "programs").mkdir()
            run("mount", "--bind", root, self.scratch / "programs")
            root = self.scratch / "programs"
            libraries = [*root.glob("usr/lib/*-linux-gnu"), *root.glob("lib/*-linux-gnu")]
        programs = max(root.glob("usr/lib/postgresql/*/bin/initdb")).parent
        return {"PATH": f"{programs}:/usr/bin:/bin", "LD_LIBRARY_PATH": ":".join(map(str, libraries)), "LC_ALL": "C"}

    def start(self, part: str) -> None:
        words: list[Word]
        if part == "server":
            words, ready = ["up", "--nodes=0", "--dashboard=off", "--listen=127.0.0.1:6443"], "ready: "
        else:
            words, ready = (
                ["agent", "--server=https://127.0.0.1:6443", f"--token={self.token}", "--node-name=worker"],
                "joined",
            )
        log = self.output / f"{part}.log"
        former = log.stat().st_size if log.exists() else 0
        with log.open("ab") as file:
            command = [self.steer, *words, "--config=/dev/null", f"--data-dir={self.output / part}"]
            process = subprocess.Popen(
                command, env=self.environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        self.running[part] = process
        wait(lambda: ready.encode() in log.read_bytes()[former:] or process.poll() is not None, f"see {log}")
        if process.poll() is not None:
            raise RuntimeError(f"the {part} has ended: see {log}")

    def stop(self) -> None:
        with suppress(subprocess.SubprocessError):
            self.client("delete", "pods", "--all")
        for part in ("agent", "server"):
            if part in self.running:
                stop(self.running[part])
        kill(lambda _: True)

    def client(self, *words: str, text: str = "") -> str:
        return subprocess.check_output(
            [self.steer, *words], env=self.environment, input=text, text=True, timeout=TIMEOUT
        )

    def claims(self) -> object:
        # A pause of a busy machine may be long, and only the agent's death is to end it early.
        annotations = {"steersman.io/max-pause": "10m"}
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": spec}
        names = itertools.chain(*CLAIMS.values())
        items = [{**claim, "metadata": {"name": name, "annotations": annotations}} for name in names]
        return {"apiVersion": "v1", "kind": "List", "items": items}

    def pod(self, name: str) -> object:
        paths = {claim: str(self.scratch / "mounts" / claim) for claim in CLAIMS[name]}
        container: dict[str, object] = {"name": "main", "image": "none", "workingDir": "/"}
        container["volumeMounts"] = [{"name": claim, "mountPath": path} for claim, path in paths.items()]
        if name == "postgres":
            container["command"] = ["/bin/sh", "-c", writers.POSTGRES, "sh", *paths.values()]
            container["env"] = [{"name": key, "value": value} for key, value in self.postgres.items()]
            container["securityContext"] = {"runAsUser": writers.NOBODY, "runAsGroup": writers.NOBODY}
        else:
            container["command"] = [sys.executable, "-B", writers.__file__, name, paths[name]]
        volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in paths]
        spec = {"runtimeClassName": "process", "terminationGracePeriodSeconds": 1, "volumes": volumes}
        return {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name},
            "spec": {**spec, "containers": [container]},
        }

    def start_writers(self) -> None:
        """Replaces the pods. Containers that only restart would wait longer each time."""
        self.client("delete", "pods", "--all")
        pods = {"apiVersion": "v1", "kind": "List", "items": [self.pod(name) for name in CLAIMS]}
        self.client("apply", "--filename=-", text=json.dumps(pods))
        wait(lambda: self.client("get", "pods").count(" Running ") == len(CLAIMS), "the pods do not run")

    def has_reached(self, step: str, frozen: set[Path]) -> bool:
        if step == "pause":
            return is_any_frozen(frozen)
        directory, pattern = {
            "copy": (self.volumes / ".standbys", "*/round/[0-9]*"),
            "apply": (self.volumes / ".standbys", "*/next"),
            "archive": (self.backups, "*.volumes/.partial*"),
        }[step]
        with suppress(OSError):
            return any(directory.glob(pattern))
        return False

    def save(self, victim: str = "", step: str = "") -> tuple[bool, bool]:
        """Saves a backup and checks it. Returns whether it has succeeded, and whether the victim was killed."""
        at_least = writers.counters(self.volumes / self.names["mapped"])[-1]
        frozen = freezers()
        command: list[Word] = [self.steer, "backup", "save", f"--backup-dir={self.backups}"]
        with (self.output / "client.log").open("ab") as log:
            client = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        is_killed = False
        while victim and not is_killed and client.poll() is None:
            is_killed = self.has_reached(step, frozen)
            time.sleep(0.001 if step == "pause" else 0.004)
        if is_killed and victim == "shims":
            kill(lambda process: (process / "comm").read_text() == "steer-shim\n")
        elif is_killed:
            process = client if victim == "client" else self.running[victim]
            process.kill()
            process.wait()
        has_succeeded = client.wait(TIMEOUT) == 0
        wait(lambda: not is_any_frozen(freezers()), "a container stays frozen")
        self.check(has_succeeded, at_least)
        return has_succeeded, is_killed

    def check(self, has_succeeded: bool, at_least: int) -> None:
        """Checks the archives that a restore would take, and removes the backup."""
        copy = self.scratch / "copy"
        found = set()
        for claim, volume in self.names.items():
            for archive in self.backups.glob(f"*.volumes/{volume}.tar.gz"):
                (copy / claim).mkdir(parents=True)
                run(
                    "tar",
                    "--extract",
                    "--numeric-owner",
                    "--warning=no-timestamp",
                    "--file",
                    archive,
                    "-C",
                    copy / claim,
                )
                found.add(claim)
        if has_succeeded and found != set(self.names):
            raise writers.WrongCopy(f"the command has succeeded, but saved only {found}")
        if {"tables", "log"} <= found:
            writers.check_postgres(copy / "tables", copy / "log", self.postgres)
        if "sqlite" in found:
            writers.check_sqlite(copy / "sqlite")
        if "mapped" in found:
            writers.check_mapped(copy / "mapped", at_least)
        shutil.rmtree(copy, ignore_errors=True)
        # The directory itself may be a mount point, and then stays.
        shutil.rmtree(self.backups, ignore_errors=True)

    @contextmanager
    def large_captures(self) -> Iterator[None]:
        """Lets the writer of the mapped file change so many pages that a capture needs the disk of the spool."""
        directory = self.volumes / self.names["mapped"]
        ballast = directory / writers.BALLAST
        ballast.touch()
        os.truncate(ballast, BALLAST_BYTES)
        wait(lambda: all(writers.counters(directory, writers.BALLAST)), f"nothing writes to {ballast}")
        yield
        ballast.unlink()

    def copy(self, fault: str) -> str:
        """Makes one right copy, and returns what has become of the attempt under the fault."""
        failure = "failed, and was repeated"
        match fault.split():
            case ["kill", victim, step]:
                has_succeeded, is_killed = self.save(victim, step)
                if not is_killed and has_succeeded:
                    return "missed the step"
                if is_killed and victim in self.running:
                    self.start(victim)
                elif is_killed and victim == "shims":
                    self.start_writers()
            case ["fill", disk]:
                paths = {
                    "standby": self.volumes / ".standbys",
                    "spool": self.volumes / ".rounds",
                    "backup": self.backups,
                }
                log = self.output / "client.log"
                former = log.stat().st_size if log.exists() else 0
                # Too small for the tables, and at times for any volume.
                with tmpfs(paths[disk], f"{random.randint(64, 4096)}k"):
                    has_succeeded, _ = self.save()
                if NO_ROOM.search(log.read_bytes(), former):
                    failure = WAS_FULL
            case _:
                has_succeeded, _ = self.save()
                if not has_succeeded:
                    raise RuntimeError(f"a backup without a fault has failed: see {self.output / 'client.log'}")
        if not has_succeeded:
            # The agent may not be connected yet.
            wait(lambda: self.save()[0], f"no backup succeeds after the fault: see {self.output / 'client.log'}")
        wait(lambda: not any((self.volumes / ".standbys").glob("*")), "a temporary standby stays")
        return "succeeded" if has_succeeded else failure


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steer", type=Path, required=True)
    parser.add_argument("--postgres", type=Path, required=True, help="the directory that has usr/lib/postgresql")
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("--copies", type=int, default=1000)
    parser.add_argument("--fault", action="append", choices=FAULTS, help="default: all, in turn")
    options = parser.parse_args()
    if INSIDE not in os.environ:
        os.execvpe("unshare", ["unshare", "--net", "--mount", *sys.orig_argv], {**os.environ, INSIDE: "1"})
    prepare(options.output)
    os.umask(0o022)
    outcomes: Counter[tuple[str, str]] = Counter()
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(tmpfs(scratch, "2g"))
        isolate(scratch)
        cluster = Run(stack, options, scratch)
        for number, fault in zip(range(1, options.copies + 1), itertools.cycle(options.fault or FAULTS)):
            with cluster.large_captures() if fault == "fill spool" else nullcontext():
                outcome = cluster.copy(fault)
            outcomes[fault, outcome] += 1
            print(f"copy {number}, {fault}: {outcome}", flush=True)
    for (fault, outcome), count in sorted(outcomes.items()):
        print(f"{count:5}  {fault}: {outcome}")
    print(f"{outcomes.total()} of {options.copies} copies are right")
    harmless = {fault for fault, _ in outcomes if fault.startswith("fill ") and not outcomes[fault, WAS_FULL]}
    if harmless:
        sys.exit(f"no backup has failed for lack of room, so these faults test nothing: {', '.join(sorted(harmless))}")


if __name__ == "__main__":
    main()
