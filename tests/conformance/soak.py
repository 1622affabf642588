"""Runs three hosts under churn, and fails if anything still grows in the second half: see `cargo xtask suite soak`."""

import argparse
import io
import json
import os
import re
import subprocess
import sys
import tarfile
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import churn
import gauges
from cluster import TIMEOUT, Host, Word, prepare, wait
from growth import MIN_SAMPLES, floor, trend
from oci import Entry, layer

# Two servers, so that one follows the other, and an agent.
ADDRESSES = {"leader": "192.0.2.1", "follower": "192.0.2.2", "agent": "192.0.2.3"}
LEADER = ADDRESSES["leader"]
# Seconds for which a step of a round is repeated. A busy machine should not end a run of hours.
PATIENCE = 900
# With the defaults, history and Events would grow for an hour, and the Raft log for longer.
RETENTION = ("--history-retention=60", "--history-size=2Mi", "--event-ttl=60")
# The logs of deleted pods would grow for a week. This size is full after a few rounds.
KEPT_LOGS = "--pod-log-retention-size=256Ki"
# The printed series has this many columns. The file has every sample.
COLUMNS = 8

Series = dict[str, list[int]]


def write_image(busybox: Path, archive: Path) -> None:
    """Writes the image of all pods, in the format of `docker save`."""
    applets = {f"bin/{name}": Entry(link="busybox") for name in ("sh", "hostname", "httpd", "sleep", "timeout", "wget")}
    files = layer({"bin/busybox": Entry(busybox.read_bytes()), "tmp": Entry(mode=0o1777), **applets}, compressed=False)
    root = {"type": "layers", "diff_ids": [files.diff_id]}
    config = {"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin"]}, "rootfs": root}
    manifest = [{"Config": "config.json", "RepoTags": [churn.IMAGE], "Layers": ["layer.tar"]}]
    members = {"manifest.json": json.dumps(manifest).encode(), "config.json": json.dumps(config).encode()}
    with tarfile.open(archive, "w") as output:
        for name, content in {**members, "layer.tar": files.data}.items():
            header = tarfile.TarInfo(name)
            header.size = len(content)
            output.addfile(header, io.BytesIO(content))


def connect_hosts(stack: ExitStack, directory: Path) -> list[Host]:
    switch = Host(stack, directory, "switch")
    switch.run("ip", "link", "add", "switch", "up", "type", "bridge")
    hosts = []
    for name, address in ADDRESSES.items():
        # Cgroups have the name of their node, and must not be those of another run.
        host = Host(stack, directory, f"{name}-{os.getpid()}")
        peer = ("peer", "name", "eth0", "netns", str(host.holder.pid))
        switch.run("ip", "link", "add", "name", name, "up", "master", "switch", "type", "veth", *peer)
        host.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        host.run("ip", "link", "set", "eth0", "up")
        hosts.append(host)
    return hosts


def limit_memory(stack: ExitStack, mib: int) -> dict[str, Path]:
    """Creates a cgroup with a limit for each server. Returns their lists of processes by the role of the host."""
    top, limit = Path("/sys/fs/cgroup/memory"), "memory.limit_in_bytes"
    if not top.exists():
        top, limit = top.parent, "memory.max"
    groups = {role: top / f"steersman-soak-{role}-{os.getpid()}" for role in ("leader", "follower")}
    for group in groups.values():
        group.mkdir()
        stack.callback(remove_cgroup, group)
        (group / limit).write_text(str(mib << 20))
    return {role: group / "cgroup.procs" for role, group in groups.items()}


def remove_cgroup(group: Path) -> None:
    wait(lambda: not (group / "cgroup.procs").read_text(), f"processes are left in {group}")
    group.rmdir()


def role_of(host: Host) -> str:
    return host.directory.name.split("-")[0]


def start_cluster(hosts: list[Host], steer: Path, image: Path, cgroups: dict[str, Path]) -> None:
    """Starts the hosts. Servers with a cgroup keep the default retention."""
    leader, follower, agent = hosts

    def start(host: Host, ready: str, command: str, *flags: Word) -> None:
        data = f"--data-dir={host.directory / 'data'}"
        cgroup = cgroups.get(role_of(host))
        join: tuple[Word, ...] = ("sh", "-c", 'echo $$ > "$0" && exec "$@"', cgroup) if cgroup else ()
        host.start_until(ready, "steer", *join, steer, command, "--config=/dev/null", data, *flags)
        host.run(steer, "image", "load", image, data)

    server = ("--listen=0.0.0.0:6443", "--dashboard=off", "--backup-schedule-cron=off", *(() if cgroups else RETENTION))
    leader.environment["KUBECONFIG"] = str(leader.directory / "data/kubeconfig")
    start(leader, "ready: ", "up", *server, KEPT_LOGS)
    token = leader.run(steer, "cluster", "add").split("--token ")[1].split()[0]
    start(follower, "ready: ", "up", *server, KEPT_LOGS, f"--join=https://{LEADER}:6443", f"--token={token}")
    token = leader.run(steer, "token", "create", "--token-only").strip()
    start(agent, "joined as", "agent", KEPT_LOGS, f"--server=https://{LEADER}:6443", f"--token={token}")
    wait(lambda: leader.run(steer, "get", "nodes").count(" Ready ") == len(hosts), "the nodes are not ready")


def insist(host: Host, *words: Word) -> str:
    """Repeats a command until it succeeds, and returns its output. Prints each failure."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return host.run(*words)
        except subprocess.CalledProcessError as error:
            if time.monotonic() > deadline:
                raise
            print(f"repeating after exit code {error.returncode}:", *words, flush=True)
            time.sleep(5)


def play_round(hosts: list[Host], steer: Path, number: int) -> None:
    """Applies the objects of a round, uses them, and deletes those of an earlier one."""
    leader = hosts[0]
    manifests = leader.directory / "round.json"
    # The nodes take turns, so that each has the same pods after every round.
    nodes = [host.directory.name for host in hosts]
    manifests.write_text(json.dumps(churn.objects(number, nodes[number % len(nodes)])))
    timeout = f"--timeout={TIMEOUT}s"
    namespace = churn.namespace_of(number)
    insist(leader, steer, "apply", f"--filename={manifests}", "--wait", timeout)
    insist(leader, steer, "exec", f"--namespace={namespace}", "db-0", "--", "sh", "-c", "hostname > /data/name")
    insist(leader, steer, "logs", f"--namespace={namespace}", "db-0")
    # A new route takes a moment to reach all hosts.
    retries = ("--retry", "5", "--retry-delay", "1", "--retry-all-errors", "--max-time", "10")
    urls = [f"http://{address}/" for address in ADDRESSES.values()]
    for host in ("web.test", f"{namespace}.test"):
        insist(leader, "curl", "--silent", "--fail", "--fail-early", *retries, "--header", f"Host: {host}", *urls)
    if number >= len(nodes):
        earlier = churn.namespace_of(number - len(nodes))
        flags = ("--delete-volumes", "--ignore-not-found", "--wait", timeout)
        insist(leader, steer, "delete", "namespace", earlier, *flags)


def play_release(hosts: list[Host], steer: Path, number: int) -> None:
    """Deploys a release, and runs ten short-lived containers beside it."""
    leader = hosts[0]
    job, compose = leader.directory / "job.json", leader.directory / "shop/compose.yaml"
    compose.parent.mkdir(exist_ok=True)
    job.write_text(json.dumps(churn.batch(number)))
    compose.write_text(json.dumps(churn.project(number)))
    insist(leader, steer, "apply", f"--filename={job}")
    insist(leader, steer, "deploy", f"--filename={compose}", "--observe=0s")
    wait(lambda: "batch-" not in insist(leader, steer, "get", "pods", "--output=name"), "the Job's pods are left")


def measure(hosts: list[Host], sysroot: Path, kubectl: Path) -> dict[str, int]:
    sample = {
        f"{role_of(host)} {name}": value for host in hosts for name, value in gauges.measure(host, sysroot).items()
    }
    metrics = insist(hosts[0], kubectl, "get", "--raw", "/metrics")
    sample["cluster metric-series"] = sum(not line.startswith("#") for line in metrics.splitlines())
    # The number of Events follows the pace of the rounds. Without their expiry, memory would grow.
    counts = re.findall(r'^apiserver_storage_objects\{resource="(?!events)[^"]*"\} (\d+)$', metrics, re.MULTILINE)
    sample["cluster objects"] = sum(map(int, counts))
    return sample


def soak(hosts: list[Host], options: argparse.Namespace) -> Series:
    """Plays rounds until the time is over, and measures after each."""
    series: Series = defaultdict(list)
    start = time.monotonic()
    number = 0
    with (options.output / "series.jsonl").open("w") as record:
        while (began := time.monotonic()) < start + options.minutes * 60:
            (play_release if options.releases else play_round)(hosts, options.steer, number)
            time.sleep(max(0, began + options.round_seconds - time.monotonic()))
            sample = measure(hosts, options.tools / "sysroot", options.kubectl)
            print(json.dumps({"seconds": round(time.monotonic() - start), **sample}), file=record, flush=True)
            for name, value in sample.items():
                series[name].append(value)
            number += 1
    return series


def report(series: Series) -> bool:
    """Prints each series and its verdict. Returns whether none grows."""
    rounds = len(series["cluster objects"])
    if rounds < MIN_SAMPLES:
        sys.exit(f"{rounds} rounds are too few for a verdict, which needs {MIN_SAMPLES}: raise --minutes")
    print(f"-- the floors of {COLUMNS} equal parts of {rounds} rounds, and the rise between the last two quarters")
    growing = []
    replaced = []
    for name, samples in series.items():
        if name.endswith(" pid"):
            # A new process would hide the leak of its predecessor.
            if len(set(samples[rounds // 2 :])) > 1:
                replaced.append(name.removesuffix(" pid"))
            continue
        parts = (samples[rounds * part // COLUMNS : rounds * (part + 1) // COLUMNS] for part in range(COLUMNS))
        floors = "".join(f"{floor(part):8.0f}" for part in parts)
        found = trend(samples, gauges.tolerance(name))
        verdict = "GROWS" if found.grows else "steady"
        print(f"{name:42}{floors}  {verdict:6} {found.after - found.before:+.0f}, allowed {found.allowed:.0f}")
        if found.grows:
            growing.append(name)
    print(f"still growing: {', '.join(growing)}" if growing else "nothing grows")
    if replaced:
        print(f"replaced in the second half, and so without a verdict: {', '.join(replaced)}")
    return not growing and not replaced


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="the duration. Default: 120")
    parser.add_argument("--round-seconds", type=float, default=10, help="the least time of a round. Default: 10")
    parser.add_argument("--releases", action="store_true", help="deploy a release and run ten containers in each round")
    parser.add_argument("--memory", type=int, metavar="MIB", help="limit each server, and keep the default retention")
    # Set by xtask: the directory with `sysroot`, that for results, and the programs.
    for name in ("--tools", "--output", "--steer", "--kubectl"):
        parser.add_argument(name, type=Path, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> None:
    options = arguments()
    prepare(options.output)
    image = options.output / "image.tar"
    write_image(options.tools / "sysroot/bin/busybox", image)
    print(f"-- running for {options.minutes:g} minutes; logs and samples are in {options.output}", flush=True)
    with ExitStack() as stack:
        cgroups = limit_memory(stack, options.memory) if options.memory else {}
        hosts = connect_hosts(stack, options.output)
        start_cluster(hosts, options.steer, image, cgroups)
        is_steady = report(soak(hosts, options))
    sys.exit(0 if is_steady else 1)


if __name__ == "__main__":
    main()
