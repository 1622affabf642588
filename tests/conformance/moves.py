"""Measures the outage of a database whose volume moves to another node, beside the time that restic needs for it.

The outage is the time between the last commit on one node and the first on the other. No commit may be lost.
"""

import argparse
import json
import os
import random
import sqlite3
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from cluster import TIMEOUT, Word, prepare, stop, wait

NODES = ("one", "two")
CLAIM = "data-db-0"
ROW_BYTES = 1000
# Time for which the database changes after a round or a backup, before it is moved.
LOAD_SECONDS = 10
# Limit of a step that copies the whole database.
COPY_TIMEOUT = 900
# Set in the process that has a network namespace of its own.
INSIDE = "STEERSMAN_MOVES_INSIDE"


def write(rows: int, journal_path: str) -> None:
    """Runs in the pod: commits changes of random rows, and notes each commit in a file outside of the volume."""
    database = sqlite3.connect("data/bank.db")
    database.executescript("pragma journal_mode = wal; pragma synchronous = full")
    if not database.execute("select 1 from sqlite_master where name = 'commits'").fetchone():
        with database:
            database.execute("create table if not exists rows (id integer primary key, content blob)")
            database.executemany(
                "insert or ignore into rows values (?, randomblob(?))", ((row, ROW_BYTES) for row in range(rows))
            )
            database.execute("create table commits as select 0 as count")
        database.execute("pragma wal_checkpoint(truncate)")
    (count,) = database.execute("select count from commits").fetchone()
    with Path(journal_path).open("a", buffering=1) as journal:
        while True:
            count += 1
            with database:
                row = random.randrange(rows)
                database.execute("update rows set content = randomblob(?) where id = ?", (ROW_BYTES, row))
                database.execute("update commits set count = ?", (count,))
            journal.write(f"{os.getpid()} {count} {time.monotonic()}\n")
            time.sleep(0.005)


class Run:
    """A server, two agents, and the database on one of them."""

    def __init__(self, stack: ExitStack, options: argparse.Namespace) -> None:
        self.steer: Path = options.steer
        self.output: Path = options.output
        self.work = self.output / "work"
        self.work.mkdir()
        self.journal = self.output / "journal"
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.output)}
        self.environment["KUBECONFIG"] = str(self.output / "server/kubeconfig")
        self.start(stack, "server", "ready: ", "up", "--nodes=0", "--dashboard=off", "--listen=127.0.0.1:6443")
        for node in NODES:
            token = self.client("token", "create").strip()
            words = ["agent", "--server=https://127.0.0.1:6443", f"--token={token}", f"--node-name={node}"]
            self.start(stack, node, "joined", *words)
        stack.callback(self.remove_database)
        self.client("apply", "--filename=-", text=json.dumps(self.manifest(options.megabytes * 1000)))
        self.wait_for_writers(1)

    def start(self, stack: ExitStack, name: str, ready: str, *words: str) -> None:
        log = self.output / f"{name}.log"
        command: list[Word] = [self.steer, *words, "--config=/dev/null", f"--data-dir={self.output / name}"]
        with log.open("wb") as file:
            process = subprocess.Popen(
                command, env=self.environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        stack.callback(stop, process)
        wait(lambda: ready in log.read_text(), f"the {name} does not start: see {log}")

    def client(self, *words: str, text: str = "") -> str:
        command: list[Word] = [self.steer, *words]
        return subprocess.check_output(command, env=self.environment, input=text, text=True, timeout=COPY_TIMEOUT)

    def manifest(self, rows: int) -> object:
        here = Path(__file__).resolve().parent
        script = f"import sys; sys.path.insert(0, {str(here)!r}); import moves; moves.write({rows}, sys.argv[1])"
        container = {
            "name": "main",
            "command": [sys.executable, "-B", "-c", script, str(self.journal)],
            "workingDir": str(self.work),
            "volumeMounts": [{"name": "data", "mountPath": str(self.work / "data")}],
        }
        template = {
            "metadata": {"labels": {"app": "db"}},
            "spec": {"runtimeClassName": "process", "containers": [container]},
        }
        claim = {
            "metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}},
        }
        spec = {"selector": {"matchLabels": {"app": "db"}}, "template": template, "volumeClaimTemplates": [claim]}
        return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec}

    def remove_database(self) -> None:
        with suppress(subprocess.SubprocessError):
            self.client("delete", "statefulsets", "--all")
            self.client("delete", "pods", "--all")

    def apply(self, kind: str, metadata: dict[str, object], spec: dict[str, object]) -> None:
        """Sets some fields of an existing object."""
        document = {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}
        self.client("apply", "--filename=-", text=json.dumps(document))

    def commits(self) -> list[list[tuple[int, float]]]:
        """Returns the number and the time of each commit, for each writer in turn."""
        writers: dict[str, list[tuple[int, float]]] = {}
        with suppress(FileNotFoundError):
            # The last line may be incomplete.
            for line in self.journal.read_text().split("\n")[:-1]:
                writer, count, moment = line.split()
                writers.setdefault(writer, []).append((int(count), float(moment)))
        return list(writers.values())

    def wait_for_writers(self, count: int) -> None:
        deadline = time.monotonic() + COPY_TIMEOUT
        while len(self.commits()) < count:
            if time.monotonic() > deadline:
                raise RuntimeError(f"the database does not start: see {self.output}")
            time.sleep(0.5)

    def volume(self) -> tuple[str, Path]:
        """Returns the node and the directory of the volume."""
        (volume,) = json.loads(self.client("get", "persistentvolumes", "--output=json"))["items"]
        return volume["metadata"]["labels"]["steersman.io/node"], Path(volume["spec"]["local"]["path"])

    def standby(self) -> str:
        """Returns the moment of the standby, or nothing."""
        claim = json.loads(self.client("get", "persistentvolumeclaim", CLAIM, "--output=json"))
        return "".join(condition.get("lastProbeTime") or "" for condition in claim["status"].get("conditions", []))

    def outage(self, move: Callable[[str, str], None]) -> float:
        """Moves the volume to the other node, and returns the seconds without a commit."""
        writers = len(self.commits())
        source, _ = self.volume()
        (target,) = set(NODES) - {source}
        move(source, target)
        self.wait_for_writers(writers + 1)
        last, stopped = self.commits()[writers - 1][-1]
        first, started = self.commits()[writers][0]
        if self.volume()[0] != target:
            raise RuntimeError(f"the volume is still on node {source}")
        # A commit may have ended without its line.
        if first - last not in (1, 2):
            raise RuntimeError(f"commit {first} follows commit {last}")
        return started - stopped

    def request(self, _source: str, target: str) -> None:
        self.client("volume", "move", CLAIM, f"--to={target}")

    def drain(self, source: str, target: str) -> None:
        self.apply("Node", {"name": target}, {"unschedulable": False})
        before = self.standby()
        wait(lambda: self.standby() > before, "no round succeeds")
        time.sleep(LOAD_SECONDS)
        self.apply("Node", {"name": source}, {"unschedulable": True})
        self.client("delete", "pod", "db-0")

    def restic(self, program: Path) -> float:
        """Returns the seconds in which restic brings a copy up to date while the database is stopped."""
        environment = {**self.environment, "RESTIC_REPOSITORY": str(self.output / "restic"), "RESTIC_PASSWORD": "x"}
        _, directory = self.volume()

        def restic(*words: str) -> None:
            subprocess.run([program, "--quiet", *words], env=environment, cwd=directory, check=True)

        def copy() -> None:
            restic("backup", ".")
            restic("restore", "latest", f"--target={self.output / 'restored'}", "--delete")

        restic("init")
        copy()
        time.sleep(LOAD_SECONDS)
        self.remove_database()
        started = time.monotonic()
        copy()
        return time.monotonic() - started


def row(way: str, seconds: list[float]) -> None:
    print(f"| {way} | {statistics.median(seconds):.2f} s | {min(seconds):.2f} to {max(seconds):.2f} s |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steer", type=Path, required=True)
    parser.add_argument("--restic", type=Path, required=True)
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--moves", type=int, default=5)
    options = parser.parse_args()
    if INSIDE not in os.environ:
        os.execvpe("unshare", ["unshare", "--net", *sys.orig_argv], {**os.environ, INSIDE: "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True, timeout=TIMEOUT)
    prepare(options.output)
    with ExitStack() as stack:
        run = Run(stack, options)
        print("| Way | Median outage | Range |\n|---|---|---|")
        row("`steer volume move`, without a standby", [run.outage(run.request) for _ in range(options.moves)])
        annotations = {"steersman.io/standby": "30s", "steersman.io/max-pause": "30s"}
        run.apply("PersistentVolumeClaim", {"name": CLAIM, "annotations": annotations}, {})
        row(f"a drain, {LOAD_SECONDS} s after a round", [run.outage(run.drain) for _ in range(options.moves)])
        row(f"restic, {LOAD_SECONDS} s after a backup, without the pod's start", [run.restic(options.restic)])


if __name__ == "__main__":
    main()
