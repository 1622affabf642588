"""Measures `steer deploy` and `steer rollback` from a machine without a node, with buildah as the builder."""

import argparse
import os
import shlex
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import life_shop
import stock_images
from cluster import TIMEOUT, prepare
from develop import configure_buildah, row
from enclosure import enclose
from life_checks import Checks, eventually
from life_machines import Command, Team
from life_shop import Site, Visitors

# Runs the real program, and notes the verb, the start and the end of each call.
STOPWATCH = """#!/bin/bash
start=$EPOCHREALTIME
{buildah} "$@"
code=$?
echo "$1 $start $EPOCHREALTIME" >> "$HOME/builder.times"
exit $code
"""


class Bench:
    def __init__(self, team: Team, buildah: Path) -> None:
        self.team = team
        self.client = team.pipeline
        self.site = Site(team)
        self.checks = Checks(team, Visitors(team))
        self.seconds: dict[str, list[float]] = defaultdict(list)
        home = self.client.host.directory
        self.times = home / "builder.times"
        stopwatch = home / "bin/buildah"
        stopwatch.parent.mkdir()
        stopwatch.write_text(STOPWATCH.format(buildah=shlex.quote(str(buildah / "usr/bin/buildah"))))
        stopwatch.chmod(0o755)
        environment = self.client.host.environment
        environment |= configure_buildah(home, buildah) | {"PATH": f"{stopwatch.parent}:{environment['PATH']}"}
        base = home / "base.tar"
        base.write_bytes(stock_images.archive("docker.io/library/psql:15", life_shop.base_image()))
        self.client.start("pull", f"docker-archive:{base}", program="buildah").output()

    def await_version(self, version: str, command: Command) -> float:
        """Returns the time of the first response with a version."""
        deadline = time.time() + TIMEOUT
        while self.site.request(self.team.servers[0].address, "GET", "/version").text != version:
            if command.process.poll() or time.time() > deadline:
                raise TimeoutError(f"{version} does not answer:\n{command.log.read_text()}")
            time.sleep(0.01)
        return time.time()

    def builder_seconds(self, until: float) -> dict[str, float]:
        """Returns the time of the builder's calls before a moment, by their verb."""
        seconds: dict[str, float] = defaultdict(float)
        for verb, start, end in map(str.split, self.times.read_text().splitlines()):
            seconds[verb] += min(float(end), until) - min(float(start), until)
        return seconds

    def deploy(self, version: str) -> None:
        self.times.write_text("")
        start = time.time()
        life_shop.edit(self.client, version)
        command = self.client.start("deploy", "--observe=0s")
        answered = self.await_version(version, command)
        command.output()
        ended = time.time()
        builder = self.builder_seconds(answered)
        self.seconds["a changed line, until it answers"].append(answered - start)
        self.seconds["of that, `buildah build`"].append(builder["build"])
        self.seconds["of that, buildah's other calls"].append(sum(builder.values()) - builder["build"])
        self.seconds["of that, the rest"].append(answered - start - sum(builder.values()))
        self.seconds["a changed line, until `steer deploy --observe 0s` ends"].append(ended - start)
        eventually(self.checks.pods_have_settled)

    def roll_back(self, version: str) -> None:
        start = time.time()
        command = self.client.start("rollback")
        self.seconds["`steer rollback`, until the old version answers"].append(
            self.await_version(version, command) - start
        )
        command.output()
        self.seconds["`steer rollback`, until it ends"].append(time.time() - start)
        eventually(self.checks.pods_have_settled)


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench deploy", description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--servers", type=int, choices=(1, 3), default=1)
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--buildah", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    servers = [f"{letter}-{os.getpid()}" for letter in "abc"[: options.servers]]
    prepare(options.output)
    enclose()
    print(f"-- the logs of all commands are in {options.output}", flush=True)
    with ExitStack() as stack:
        bench = Bench(Team(stack, options.output.resolve(), options.steer.resolve(), servers), options.buildah)
        # The first release also sends the base, and creates the database.
        bench.deploy("first")
        bench.seconds.clear()
        os.sync()
        for run in range(options.runs):
            bench.deploy(f"line {run}")
            bench.roll_back("first")
    print("| From | Median | Range |\n|---|---|---|")
    for measurement, seconds in bench.seconds.items():
        row(measurement, seconds)


if __name__ == "__main__":
    main()
