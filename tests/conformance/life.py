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
    password: str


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
        life_shop.edit(client, version, flaw, self.expected.password)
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
        output = self.any_client().steer("rollback", "--keep-secrets", *([str(named)] if named else []))
        require(f"rolls back to release {target}\n" in output, f"the rollback is not to release {target}:\n{output}")
        self.record(output, self.expected.releases[target])
        require(self.checks.rows("runs") == runs, "the rollback has run a migration")

    def preview(self) -> None:
        client = self.any_client()
        version = self.write_version(client)
        # The preview has a new database, which starts with the default password even if production has rotated its own.
        life_shop.edit(client, version)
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

    def run_once(self, client: Client, *command: str) -> str:
        return client.steer("compose", "run", "--rm", "-T", "web", *command)

    def one_off(self) -> None:
        """Runs a command from a folder whose code and password were never released."""
        client = self.any_client()
        life_shop.edit(client, "unreleased", password="from-the-laptop")
        life_shop.build(client)
        before = self.checks.pod_uids()
        output = self.run_once(client, "sh", "-c", "psql --command='' && echo version=$(cat /app/www/version)")
        require(f"version={self.expected.version}\n" in output, f"the command ran another version:\n{output}")
        require(self.checks.pod_uids() == before, "the command has replaced or left a pod")
        require("unreleased" not in self.checks.rows("runs"), "the command has run an unreleased migration")

    def wrong_shell(self) -> None:
        """Types development commands in a shell that is connected to production."""
        client = self.any_client()
        self.write_version(client)
        before = self.checks.pod_uids()
        for line in ("compose down -v", "compose up -d", "compose restart", "delete -f .", "apply -f ."):
            result = client.start(*line.split()).result()
            is_refused = result.code == 1 and "--allow-released" in result.output
            require(is_refused and "using cluster https://" in result.output, f"`steer {line}` says:\n{result.output}")
        # This one is refused only if there is a completed migration that it would run again.
        client.start("compose", "start").result()
        require(self.checks.pod_uids() == before, "a development command has changed the pods")

    def rotate_password(self) -> None:
        """Releases a new password, and then rolls the code back without it."""
        client = self.any_client()
        earlier = max(self.expected.releases)
        password = f"rotated-{self.versions}-pw"
        self.run_once(client, "psql", f"--command=alter user postgres password '{password}'")
        self.expected.password = password
        self.good()
        self.checks.site_works(self.expected)
        output = client.steer("releases", f"--diff={earlier}") + client.steer(
            "rollback", str(earlier), "--keep-secrets"
        )
        require("PGPASSWORD" in output and password not in output, f"the password is shown or not mentioned:\n{output}")
        self.record(output, self.expected.releases[earlier])

    def take_backup(self, pattern: str, *words: str) -> Backup:
        server = self.random.choice(self.team.servers)
        # Each visitor sends one order at a time, so all of its earlier ones have ended.
        ended = self.visitors.since(0)
        first = min(max(it.number for it in ended if it.address == address) for address in self.visitors.addresses)
        file = re.findall(pattern, server.steer("backup", *words))[0]
        orders = range(first + 1, self.visitors.mark())
        return Backup(server, file, orders, self.expected.releases.copy(), self.expected.password)

    def save(self) -> Backup:
        self.backup = self.take_backup(r"objects saved to (\S+)", "save")
        return self.backup

    def save_to_repository(self) -> Backup:
        return self.take_backup(r"volumes saved as (\S+)", "repository", "save")

    def expect_state_of(self, backup: Backup) -> None:
        self.expected.uncertain.append(backup.orders)
        self.expected.reverted.append(range(backup.orders.stop, self.visitors.mark()))
        self.expected.releases = backup.releases.copy()
        self.expected.password = backup.password
        self.allowed.add(self.expected.version)
        # The last backup in a folder may now be from a future that never happened, or on a lost disk.
        self.backup = backup if backup is self.backup else None

    def shut_down_all(self) -> Server:
        """Returns the database's server, which stops last: a web pod would wait for a query that gets no answer."""
        database = self.checks.database_server()
        shut_down([server for server in self.team.servers if server is not database])
        database.shut_down()
        return database

    def restore_on(self, first: Server, *words: str) -> None:
        """Restores one stopped server, and lets the others join it with new disks."""
        first.steer("backup", "restore", *words)
        for server in self.team.servers:
            if server is not first:
                server.lose_disk()
        self.team.found_cluster(first)

    def restore(self) -> None:
        """Takes all servers back to the last backup, by the steps of the reference."""
        backup = self.backup or self.save()
        if backup.releases == self.expected.releases:
            self.good()
        self.shut_down_all()
        self.expect_state_of(backup)
        self.restore_on(backup.server, backup.file)

    def releases_still_work(self) -> None:
        """After a restore, the site works without a deploy, and neither a deploy nor a rollback repeats a migration."""
        self.checks.site_works(self.expected)
        self.rollback()
        self.checks.site_works(self.expected)
        self.good()

    def restore_namespace(self) -> None:
        self.good()
        # If the release's own backup were still running, it would lose its volume and be reported as incomplete.
        released_at = self.checks.finish_time(max(self.expected.releases))
        eventually(lambda: self.checks.has_backup_since(released_at))
        backup = self.save_to_repository()
        client = self.team.laptop
        client.steer("delete", "namespace", NAMESPACE, "--delete-volumes")
        self.expect_state_of(backup)
        client.steer("backup", "restore", backup.file, f"--namespace={NAMESPACE}")
        self.checks.site_works(self.expected)
        self.deploy_again(client)
        self.releases_still_work()

    def deploy_again(self, client: Client) -> None:
        """Deploys the files of the current version, whose migration has run."""
        life_shop.edit(client, self.expected.version, password=self.expected.password)
        life_shop.build(client)
        self.record(self.deploy(client).output(), self.expected.version)

    def restore_server(self) -> None:
        """Loses the objects just after a release, but not the data. Nobody has asked for a backup."""
        self.good()
        released_at = self.checks.finish_time(max(self.expected.releases))
        eventually(lambda: self.checks.has_backup_since(released_at))
        database = self.shut_down_all()
        self.backup = None
        self.restore_on(database, "latest", *database.repository)
        self.checks.site_works(self.expected)
        self.deploy_again(self.team.laptop)

    def restore_everything(self) -> None:
        """Loses all disks, so that the repository has the only copy of the objects, the data and the images."""
        self.good()
        backup = self.save_to_repository()
        database = self.shut_down_all()
        database.lose_disk()
        self.expect_state_of(backup)
        self.restore_on(database, backup.file, *database.repository)
        self.releases_still_work()


@dataclass(frozen=True)
class Step:
    play: Callable[[Life], object]
    may_lose_requests: bool = False
    needs_repository: bool = False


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
    "one-off": Step(Life.one_off),
    "wrong-shell": Step(Life.wrong_shell),
    # The old pods lose access to the database until the release replaces them.
    "rotate-password": Step(Life.rotate_password, may_lose_requests=True),
    "restore": Step(Life.restore, may_lose_requests=True),
    "restore-namespace": Step(Life.restore_namespace, may_lose_requests=True, needs_repository=True),
    "restore-server": Step(Life.restore_server, may_lose_requests=True, needs_repository=True),
    "restore-everything": Step(Life.restore_everything, may_lose_requests=True, needs_repository=True),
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
        has_repository = any(STEPS[name].needs_repository for name in names)
        team = Team(stack, options.output.resolve(), options.steer.resolve(), servers, has_repository=has_repository)
        try:
            live(Life(team, options.seed), names)
        except (AssertionError, TimeoutError) as error:
            print(f"failed: {error}", flush=True)
            for words in (["releases"], ["get", "pods", "--all-namespaces", "--output=wide"], ["why"]):
                print(f"$ steer {' '.join(words)}\n{team.laptop.read(*words).output}", flush=True)
            for server in team.servers:
                print(f"-- the last gateway errors on {server.name}", *server.gateway_errors()[-10:], sep="\n")
            sys.exit(1)
    print(f"all {len(names)} steps have passed")


if __name__ == "__main__":
    main()
