"""Plays the life of an application under requests: releases, failures, rollbacks, reboots and restores."""

import argparse
import os
import random
import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import life_shop
from cluster import TIMEOUT, prepare
from enclosure import enclose
from life_checks import Checks, Expected, eventually, release_number, require
from life_machines import NAMESPACE, Client, Command, Server, Team, shut_down
from life_shop import HOST, Site, Visitors

# For each flaw, the cause and the line of the log that `steer deploy` has to print.
CAUSES = {
    "migration": ("exited with 1", 'relation "baskets" does not exist'),
    "crash": ("exited with 3", "the setting CURRENCY is missing"),
    "unready": ("has not passed its health check", "the cache is still cold"),
    "errors": ("got a 5xx status", "the price list is empty"),
}
SUCCEEDED = " succeeded"
# The line that follows the moment from which the cluster goes on alone.
STORED = rf"release {NAMESPACE}-\d+:"


@dataclass(frozen=True)
class Backup:
    server: Server
    file: str
    # The numbers of the orders that were not yet acknowledged at its start, and had begun at its end.
    orders: range
    releases: dict[int, str]


class Life:
    """The steps. Each leaves in `expected` what its commands have reported."""

    def __init__(self, team: Team, seed: int) -> None:
        self.team = team
        self.random = random.Random(seed)
        self.visitors = Visitors(team)
        self.checks = Checks(team, self.visitors)
        self.expected = Expected()
        self.versions = 0
        self.backup: Backup | None = None
        # The versions that may answer during the present step.
        self.allowed: set[str] = set()
        for client in (team.laptop, team.pipeline):
            life_shop.install_builder(client)

    def any_client(self) -> Client:
        return self.random.choice([self.team.laptop, self.team.pipeline])

    def write_version(self, client: Client, flaw: str = "") -> str:
        self.versions += 1
        version = f"v{self.versions}"
        life_shop.edit(client, version, flaw)
        life_shop.build(client)
        return version

    def deploy(self, client: Client, *flags: str) -> Command:
        return client.start("deploy", *(flags or ["--observe=1s"]))

    def record(self, output: str, version: str) -> None:
        self.expected.releases[release_number(output, SUCCEEDED)] = version
        self.allowed.add(version)

    def good(self) -> None:
        client = self.any_client()
        version = self.write_version(client)
        self.record(self.deploy(client).output(), version)
        self.checks.has_migrated_once(version)

    def bad(self, flaw: str) -> None:
        client = self.any_client()
        version = self.write_version(client, flaw)
        # The observation ends with the failure, so its length costs nothing.
        result = self.deploy(client, f"--observe={TIMEOUT}s").result()
        require(result.code == 1, f"the exit code is {result.code}:\n{result.output}")
        release_number(result.output, " was undone")
        for text in CAUSES[flaw]:
            require(text in result.output, f"the output lacks {text!r}:\n{result.output}")
        self.checks.has_migrated_once(version)

    def interrupted(self) -> None:
        """Kills a deploy, and repeats it."""
        client = self.any_client()
        version = self.write_version(client)
        first = self.deploy(client)
        first.await_text(self.random.choice(["building ", "sending ", " loaded", STORED]))
        first.process.kill()
        first.result()
        self.record(self.deploy(client).output(), version)
        self.checks.has_migrated_once(version)

    def abandoned(self) -> None:
        """Kills the deploy of a bad version, which the cluster has to undo alone."""
        self.write_version(self.team.laptop, self.random.choice(["migration", "crash"]))
        command = self.deploy(self.team.laptop)
        command.await_text(STORED)
        command.process.kill()
        number = release_number(command.result().output, ":")
        eventually(lambda: self.checks.has_phase(number, "Undone"))

    def two_at_once(self) -> None:
        versions = {client: self.write_version(client) for client in (self.team.laptop, self.team.pipeline)}
        commands = {version: self.deploy(client) for client, version in versions.items()}
        for version, command in commands.items():
            self.record(command.output(), version)
        for version in commands:
            self.checks.has_migrated_once(version)

    def rollback(self) -> None:
        def earlier() -> list[int]:
            kept = sorted(self.expected.releases.keys() & self.checks.phases().keys())
            return [number for number in kept if self.expected.releases[number] != self.expected.version]

        if not earlier():
            self.good()
        numbers = earlier()
        named = self.random.choice([None, self.random.choice(numbers)])
        target = named or numbers[-1]
        runs = self.checks.rows("runs")
        output = self.any_client().steer("rollback", *([str(named)] if named else []))
        require(f"rolls back to release {target}\n" in output, f"the rollback is not to release {target}:\n{output}")
        self.record(output, self.expected.releases[target])
        require(self.checks.rows("runs") == runs, "the rollback has run a migration")

    def preview(self) -> None:
        client = self.any_client()
        version = self.write_version(client)
        self.deploy(client, "--observe=0s", f"--preview={version}").output()
        site = Site(self.team, f"{version}.{HOST}")

        def takes_orders() -> None:
            for address in self.visitors.addresses:
                response = site.order(address, 0)
                require(response.text == version, f"the preview at {address} answers with {response}")

        eventually(takes_orders)
        orders = eventually(lambda: site.rows(self.visitors.addresses[0], "orders"))
        require(set(orders) == {"0"}, "the preview has orders of production")
        has_leaked = "0" in self.checks.rows("orders") or version in self.checks.rows("runs")
        require(not has_leaked, "the preview has written to the database of production")
        client.steer("delete", "preview", version, f"--namespace={NAMESPACE}")

        def has_ended() -> None:
            names = [namespace["metadata"]["name"] for namespace in self.checks.items("get", "namespaces")]
            require(f"{NAMESPACE}-preview-{version}" not in names, "the namespace of the preview stays")

        eventually(has_ended)

    def drain(self, *, has_database: bool) -> None:
        database = self.checks.database_server()
        others = [server for server in self.team.servers if server is not database]
        node = (database if has_database else self.random.choice(others)).name
        kubectl = os.environ["STEERSMAN_KUBECTLS"].split(":")[0]
        self.team.laptop.start("drain", node, "--ignore-daemonsets", program=kubectl).output()
        # The volume has no standby, so the database waits for its node.
        if has_database:
            self.checks.site_is_down()
        else:
            self.checks.site_works(self.expected)
        self.team.laptop.start("uncordon", node, program=kubectl).output()

    def reboot(self, stop: Callable[[Server], None]) -> None:
        server = self.random.choice(self.team.servers)
        stop(server)
        server.boot()
        server.await_ready()

    def power_cut_in_release(self) -> None:
        """The release may fail, since its migration may be killed. The command has to report the true result."""
        client = self.any_client()
        version = self.write_version(client)
        command = self.deploy(client)
        command.await_text(STORED)
        self.reboot(Server.cut_power)
        result = command.result()
        self.allowed.add(version)
        if result.code == 0:
            self.record(result.output, version)
        else:
            release_number(result.output, " was undone")

    def save(self) -> Backup:
        server = self.random.choice(self.team.servers)
        # Each visitor sends one order at a time, so all of its earlier ones have ended.
        ended = self.visitors.since(0)
        first = min(max(it.number for it in ended if it.address == address) for address in self.visitors.addresses)
        output = server.steer("backup", "save", "--volumes")
        file = re.findall(r"objects saved to (\S+)", output)[0]
        self.backup = Backup(server, file, range(first + 1, self.visitors.mark()), self.expected.releases.copy())
        return self.backup

    def restore(self) -> None:
        """Takes all servers back to the last backup, by the steps of the reference."""
        backup = self.backup or self.save()
        if backup.releases == self.expected.releases:
            self.good()
        # A web pod would use up its grace period for a request whose database has gone.
        database = self.checks.database_server()
        shut_down([server for server in self.team.servers if server is not database])
        database.shut_down()
        self.expected.uncertain.append(backup.orders)
        self.expected.reverted.append(range(backup.orders.stop, self.visitors.mark()))
        self.expected.releases = backup.releases.copy()
        self.allowed.add(self.expected.version)
        backup.server.steer("backup", "restore", backup.file)
        for server in self.team.servers:
            if server is not backup.server:
                server.data.rename(server.data.with_name(f"data-until-boot-{server.boots}"))
        self.team.found_cluster(backup.server)


@dataclass(frozen=True)
class Step:
    play: Callable[[Life], object]
    may_lose_requests: bool = False


STEPS = {
    "good": Step(Life.good),
    "failed-migration": Step(lambda life: life.bad("migration")),
    "crash": Step(lambda life: life.bad("crash")),
    "never-ready": Step(lambda life: life.bad("unready")),
    "errors": Step(lambda life: life.bad("errors"), may_lose_requests=True),
    "interrupted": Step(Life.interrupted),
    "abandoned": Step(Life.abandoned),
    "two-at-once": Step(Life.two_at_once),
    "rollback": Step(Life.rollback),
    "preview": Step(Life.preview),
    "backup": Step(Life.save),
    # Both pods of the web service may be on the node, and it has no disruption budget.
    "drain": Step(lambda life: life.drain(has_database=False), may_lose_requests=True),
    "drain-database": Step(lambda life: life.drain(has_database=True), may_lose_requests=True),
    "reboot": Step(lambda life: life.reboot(Server.shut_down), may_lose_requests=True),
    "power-cut": Step(lambda life: life.reboot(Server.cut_power), may_lose_requests=True),
    "power-cut-in-release": Step(Life.power_cut_in_release, may_lose_requests=True),
    "restore": Step(Life.restore, may_lose_requests=True),
}


def sequence(names: list[str], seed: int) -> Iterator[str]:
    """Yields the names in rounds, each in another order, so that a short run repeats none."""
    shuffler = random.Random(seed)
    while True:
        yield from shuffler.sample(names, len(names))


def play(life: Life, step: Step, mark: int) -> str:
    """Plays and checks a step, with the orders since a mark. Returns a summary."""
    life.allowed = {life.expected.version}
    step.play(life)
    life.checks.site_works(life.expected)
    orders = life.visitors.since(mark)
    strays = [order for order in orders if order.version and order.version not in life.allowed]
    require(not strays, f"only {sorted(life.allowed)} may answer: {strays[:5]}")
    lost = [order for order in orders if not order.version]
    require(step.may_lose_requests or not lost, f"{len(lost)} of {len(orders)} requests are lost: {lost[:5]}")
    return f"{life.expected.version} answers, {len(lost)} of {len(orders)} requests lost"


def live(life: Life, names: list[str]) -> None:
    life.good()
    with life.visitors.visiting():
        life.checks.site_works(life.expected)
        for number, name in enumerate(names, 1):
            print(f"{number:3} {name:21}", end="", flush=True)
            start = time.monotonic()
            summary = play(life, STEPS[name], life.visitors.mark())
            print(f"{time.monotonic() - start:4.0f} s  {summary}", flush=True)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite life", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="chooses the steps, and their machines")
    parser.add_argument("--steps", type=int, help="their number; by default each is played once")
    parser.add_argument("--only", action="append", choices=STEPS, help="a kind of step; can be repeated")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> None:
    options = arguments()
    kinds = options.only or list(STEPS)
    names = [name for _, name in zip(range(options.steps or len(kinds)), sequence(kinds, options.seed), strict=False)]
    # Cgroups have the name of their node, and must not be those of another run.
    servers = [f"{letter}-{os.getpid()}" for letter in "abc"]
    prepare(options.output)
    enclose()
    print(f"-- seed {options.seed}; the logs of all commands are in {options.output}", flush=True)
    with ExitStack() as stack:
        team = Team(stack, options.output.resolve(), options.steer.resolve(), servers)
        try:
            live(Life(team, options.seed), names)
        except (AssertionError, TimeoutError) as error:
            print(f"failed: {error}", flush=True)
            for words in (["releases"], ["get", "pods", "--all-namespaces", "--output=wide"], ["why"]):
                print(f"$ steer {' '.join(words)}\n{team.laptop.read(*words).output}", flush=True)
            sys.exit(1)
    print(f"all {len(names)} steps have passed")


if __name__ == "__main__":
    main()
