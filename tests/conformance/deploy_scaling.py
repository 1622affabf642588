"""Measures how the CPU time of `steer deploy` grows with the number of services. The pods are simulated."""

import argparse
import json
import os
import resource
import statistics
from contextlib import ExitStack
from pathlib import Path

from cluster import Host, prepare
from enclosure import enclose

SIZES = (50, 500)
RELEASES = ("first release", "release that changes every service")


def compose_file(services: int, version: int) -> str:
    """Each service has a variable that names another one, so that they form a tree."""

    def service(number: int) -> dict[str, object]:
        environment = {"VERSION": str(version), "PEER": f"s{number // 2}:80"}
        return {"image": "web:1", "restart": "always", "environment": environment}

    return json.dumps({"name": "shop", "services": {f"s{number}": service(number) for number in range(services)}})


def cpu_seconds(server: int) -> float:
    """Returns the CPU time of the server, plus that of all commands that have exited."""
    fields = Path(f"/proc/{server}/stat").read_text().rpartition(")")[2].split()
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime


def measure(steer: Path, output: Path, name: str, services: int) -> list[float]:
    """Returns the CPU time of each release on a new cluster."""
    with ExitStack() as stack:
        host = Host(stack, output, name)
        data = host.directory / "data"
        nodes = ("--default-runtime=simulated", "--nodes=0", "--simulated-nodes=10")
        server = host.start_until("ready:", "server", steer, "up", "--data-dir", data, "--no-compose", *nodes)
        host.environment["KUBECONFIG"] = str(data / "kubeconfig")
        file = host.directory / "shop" / "compose.yaml"
        file.parent.mkdir()
        seconds = []
        for version in range(len(RELEASES)):
            file.write_text(compose_file(services, version))
            before = cpu_seconds(server.pid)
            host.run(steer, "deploy", "-f", file, "--observe=0s")
            seconds.append(cpu_seconds(server.pid) - before)
        return seconds


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench deploy-scaling", description=__doc__)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    prepare(options.output)
    enclose()
    steer, output = options.steer.resolve(), options.output.resolve()
    runs = [[measure(steer, output, f"run-{run}-{size}", size) for size in SIZES] for run in range(options.runs)]
    print(f"| CPU time | {SIZES[0]} services | {SIZES[1]} services | Ratio |\n|---|---|---|---|")
    for index, release in enumerate(RELEASES):
        small, large = (statistics.median(run[size][index] for run in runs) for size in range(len(SIZES)))
        print(f"| {release} | {small:.2f} s | {large:.2f} s | {large / small:.1f} |")


if __name__ == "__main__":
    main()
