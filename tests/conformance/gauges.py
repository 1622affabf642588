"""Measures what a host holds: memory, descriptors, kernel objects and files."""

import json
import os
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from cluster import Host
from growth import Tolerance

PROC = Path("/proc")
# The processes that live as long as their host, by the names that the kernel has for them.
DAEMONS = ("steer", "steer-network", "steer-router", "steer-template")
# Kinds of series, by their last word. All others count objects, of which a round in progress has a few more.
TOLERANCES = {"KiB": Tolerance(512, 0.03), "KiB-on-disk": Tolerance(512, 0.1)}
COUNTS = Tolerance(3)


@dataclass(frozen=True)
class Process:
    pid: int
    parent: int
    name: str
    threads: int
    # Without the pages of files, which the kernel can drop at any time.
    kib: int
    command: str
    # In ticks since the boot.
    started: int


def tolerance(series: str) -> Tolerance:
    return TOLERANCES.get(series.split()[-1], COUNTS)


def read_process(directory: Path) -> Process:
    status = dict(line.split(":", 1) for line in (directory / "status").read_text().splitlines())
    kib = sum(int(status.get(name, "0").split()[0]) for name in ("RssAnon", "RssShmem", "VmSwap"))
    command = (directory / "cmdline").read_bytes().decode(errors="replace")
    name = status["Name"].strip()
    started = int((directory / "stat").read_text().rpartition(")")[2].split()[19])
    return Process(int(directory.name), int(status["PPid"]), name, int(status["Threads"]), kib, command, started)


def processes(host: Host) -> list[Process]:
    """Returns the processes that have the name of the host or use its directory, and their descendants."""
    namespace = (PROC / f"{host.holder.pid}/ns/uts").readlink()
    found: list[Process] = []
    others: list[Process] = []
    for directory in PROC.glob("[0-9]*"):
        try:
            process = read_process(directory)
            is_own = f"{host.directory}/" in process.command or has_namespace(directory, namespace)
        except (FileNotFoundError, ProcessLookupError):
            continue
        (found if is_own else others).append(process)
    # The list grows during the loop.
    for parent in found:
        found.extend(process for process in others if process.parent == parent.pid)
    return found


def has_namespace(directory: Path, namespace: Path) -> bool:
    try:
        return (directory / "ns/uts").readlink() == namespace
    except OSError:
        # A zombie has none, and is found by its parent.
        return False


def network_objects(pid: int, sysroot: Path) -> Counter[str]:
    """Counts the objects in the network namespace of a process."""
    libraries = ":".join(str(path) for pattern in ("lib/*-gnu", "usr/lib/*-gnu") for path in sysroot.glob(pattern))

    def listed(*words: str | Path) -> str:
        return subprocess.check_output(["nsenter", f"--target={pid}", "--net", *words], text=True)

    counts = Counter(
        links=len(json.loads(listed("ip", "-json", "link"))),
        routes=len(json.loads(listed("ip", "-json", "route", "show", "table", "all"))),
    )
    rules = listed("env", f"LD_LIBRARY_PATH={libraries}", sysroot / "usr/sbin/nft", "--json", "list", "ruleset")
    for entry in json.loads(rules)["nftables"]:
        counts["nftables-entries"] += sum(1 + len(body.get("elem", ())) for body in entry.values())
    return counts


def count_cgroups(node: str) -> int:
    """Counts the cgroups of a node in all hierarchies."""
    top = Path("/sys/fs/cgroup")
    roots = [root for pattern in ("steersman", "*/steersman") for root in top.glob(f"{pattern}/*{node}")]
    return sum(1 for root in roots for _ in os.walk(root))


def files(*roots: Path) -> Counter[str]:
    counts: Counter[str] = Counter()
    for root in roots:
        for directory, directories, names in os.walk(root):
            counts["files"] += len(directories) + len(names)
            for name in names:
                try:
                    counts["KiB-on-disk"] += Path(directory, name).lstat().st_blocks // 2
                except FileNotFoundError:
                    continue
    return counts


def measure(host: Host, sysroot: Path) -> dict[str, int]:
    """Returns one sample of each series of a host."""
    running = processes(host)
    sample: Counter[str] = Counter(processes=len(running), threads=sum(process.threads for process in running))
    for name in DAEMONS:
        # A new child has the name of its parent for a moment.
        copies = [process for process in running if process.name == name]
        if not copies:
            raise RuntimeError(f"{host.directory.name} has no process {name}: see {host.directory}")
        daemon = min(copies, key=lambda process: process.started)
        sample[f"{name} pid"] = daemon.pid
        sample[f"{name} KiB"] = daemon.kib
        sample[f"{name} descriptors"] = len(list((PROC / f"{daemon.pid}/fd").iterdir()))
        if name in ("steer", "steer-router"):
            sample.update(network_objects(daemon.pid, sysroot))
    view = PROC / str(host.holder.pid)
    sample["mounts"] = len((view / "mountinfo").read_text().splitlines())
    sample["cgroups"] = count_cgroups(host.directory.name)
    sample.update(files(host.directory / "data", view / "root/var/log/pods", view / "root/var/log/containers"))
    return dict(sample)
