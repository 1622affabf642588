"""Measures repository backups of random data and of a database, and a restore, against restic on the same files.

restic alone reads the directory of the volume, which shows one moment only because nothing writes meanwhile.
"""

import argparse
import filecmp
import json
import os
import random
import resource
import sqlite3
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from cluster import Host, Word, prepare, wait

ROW_BYTES = 1000
TRANSACTIONS = 3000
RANDOM_MEBIBYTES = 512


def row() -> bytes:
    """Returns a row that compresses to about half."""
    return random.randbytes(ROW_BYTES // 2).hex().encode()


def fill(database: Path, rows: int) -> None:
    with closing(sqlite3.connect(database)) as connection, connection:
        connection.execute("CREATE TABLE accounts (id INTEGER PRIMARY KEY, data BLOB)")
        connection.executemany("INSERT INTO accounts VALUES (?, ?)", ((number, row()) for number in range(rows)))


def change(database: Path, rows: int) -> None:
    with closing(sqlite3.connect(database)) as connection, connection:
        for _ in range(TRANSACTIONS):
            connection.execute("UPDATE accounts SET data = ? WHERE id = ?", (row(), random.randrange(rows)))


def size(directory: Path) -> int:
    return sum(file.stat().st_size for file in directory.rglob("*") if file.is_file())


def manifest(mounts: Path) -> object:
    """Returns a claim, and a pod that keeps it in use, so that each backup takes a round."""
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
    container: dict[str, object] = {"name": "main", "image": "none", "command": ["sleep", "infinity"]}
    container |= {"workingDir": str(mounts), "volumeMounts": [{"name": "db", "mountPath": str(mounts / "db")}]}
    volumes = [{"name": "db", "persistentVolumeClaim": {"claimName": "db"}}]
    pod = {"runtimeClassName": "process", "containers": [container], "volumes": volumes}
    items = [
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "db"}, "spec": request},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": pod},
    ]
    return {"apiVersion": "v1", "kind": "List", "items": items}


class Bench:
    """A cluster of one node with a repository, and a second repository for restic alone."""

    def __init__(self, stack: ExitStack, options: argparse.Namespace) -> None:
        self.program: Path = options.steer
        self.host = Host(stack, options.output, "host")
        self.home = self.host.directory
        self.host.environment["PATH"] = f"{options.restic}:{self.host.environment['PATH']}"
        self.host.environment["KUBECONFIG"] = str(self.home / "data/kubeconfig")
        flags = [f"--backup-repository={self.home / 'steer'}", f"--backup-key-file={self.home / 'key'}"]
        self.steer("backup", "repository", "init", *flags)
        self.restic("init")
        settings = ["--config=/dev/null", f"--data-dir={self.home / 'data'}", "--backup-schedule-cron=off"]
        self.server = self.host.start("steer", self.program, "up", *settings, *flags)
        wait(lambda: "ready: " in (self.home / "steer.log").read_text(), f"steer does not start: see {self.home}")
        (self.home / "mounts").mkdir()
        (self.home / "db.json").write_text(json.dumps(manifest(self.home / "mounts")))
        self.steer("apply", f"--filename={self.home / 'db.json'}")
        wait(lambda: " Running " in self.steer("get", "pods"), "the pod does not run")

    def steer(self, *words: Word) -> str:
        return self.host.run(self.program, *words)

    def restic(self, *words: Word) -> str:
        return self.host.run("restic", f"--repo={self.home / 'restic'}", f"--password-file={self.home / 'key'}", *words)

    def directory(self, claim: str) -> Path:
        name = json.loads(self.steer("get", "persistentvolumeclaim", claim, "--output=json"))["spec"]["volumeName"]
        return next(self.home.glob(f"data/nodes/*/volumes/{name}"))

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the server, of the commands that have ended, and of their children."""
        fields = Path(f"/proc/{self.server.pid}/stat").read_text().rpartition(") ")[2].split()
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime

    def measure(self, step: str, program: str, work: Callable[[], object]) -> None:
        stored = size(self.home / program)
        used = self.cpu_seconds()
        started = time.monotonic()
        work()
        seconds = time.monotonic() - started
        used = self.cpu_seconds() - used
        added = (size(self.home / program) - stored) / 1e6
        print(f"| {step} | {program} | {seconds:.1f} s | {used:.1f} s | {added:.1f} MB |", flush=True)

    def save(self, step: str) -> None:
        os.sync()
        self.measure(step, "steer", lambda: self.steer("backup", "repository", "save"))
        self.measure(step, "restic", lambda: self.restic("backup", self.directory("db")))

    def restore(self) -> None:
        words = ["backup", "restore", "--namespace=default", "--claim=db", "--as=copy"]
        self.measure("restore", "steer", lambda: self.steer(*words))
        self.measure("restore", "restic", lambda: self.restic("restore", "latest", f"--target={self.home / 'copy'}"))
        if not filecmp.cmp(self.directory("db") / "db.sqlite", self.directory("copy") / "db.sqlite", shallow=False):
            raise RuntimeError("the restored database differs")


def measure_random_data(bench: Bench) -> None:
    """Backs up data that can't be compressed, such as uploaded photos."""
    files = [bench.directory("db") / f"upload-{number}" for number in range(RANDOM_MEBIBYTES // 8)]
    for file in files:
        file.write_bytes(os.urandom(8 << 20))
    bench.save(f"first backup of {RANDOM_MEBIBYTES} MiB of random data")
    for file in files:
        file.unlink()


def measure_database(bench: Bench, megabytes: int) -> None:
    rows = megabytes * 1_000_000 // ROW_BYTES
    database = bench.directory("db") / "db.sqlite"
    fill(database, rows)
    bench.save(f"first backup of a {database.stat().st_size / 1e6:.0f} MB database")
    bench.save("no change")
    change(database, rows)
    bench.save(f"{TRANSACTIONS:,} rows changed")
    bench.restore()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steer", type=Path, required=True)
    parser.add_argument("--restic", type=Path, required=True, help="the directory that has restic")
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--random-only", action="store_true", help="skip the database")
    options = parser.parse_args()
    prepare(options.output)
    with ExitStack() as stack:
        bench = Bench(stack, options)
        print(f"{bench.restic('version').strip()}\n")
        print("| Step | Program | Time | CPU | Added to the repository |\n|---|---|---|---|---|")
        measure_random_data(bench)
        if not options.random_only:
            measure_database(bench, options.megabytes)


if __name__ == "__main__":
    main()
