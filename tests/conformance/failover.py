"""Takes a database's node away under writes, and compares the promoted standby with a ledger of commits."""

import argparse
import itertools
import json
import os
import re
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import life_shop
from cluster import prepare
from enclosure import enclose
from life_checks import eventually, require
from life_machines import NAMESPACE, Server, Team
from life_shop import Site

VOLUME = "  data:\n    x-steersman: {standby: 10s, on_node_loss: promote}\n"
# The most seconds from a fault to the first commit on the new node.
MAX_OUTAGE = 90
# Seconds between two orders at each server.
PAUSE = 0.5
# Seconds of writes before a fault, so that it has something to lose.
WARM_UP = 15


@dataclass(frozen=True)
class Commit:
    """An acknowledged order. The times are monotonic."""

    number: int
    version: str
    began: float
    ended: float


class Ledger:
    """Places orders at every server. No order waits for the previous one, which may hang on a dead node."""

    def __init__(self, team: Team) -> None:
        self.servers = team.servers
        self.site = Site(team)
        self.numbers = itertools.count(1)
        self.commits: list[Commit] = []

    def order(self, server: Server, number: int) -> None:
        began = time.monotonic()
        response = self.site.order(server.address, number)
        if response.status == 200:
            self.commits.append(Commit(number, response.text, began, time.monotonic()))

    @contextmanager
    def writing(self) -> Iterator[None]:
        ended = threading.Event()

        def write() -> None:
            while not ended.wait(PAUSE):
                for server in filter(Server.is_on, self.servers):
                    threading.Thread(target=self.order, args=[server, next(self.numbers)], daemon=True).start()

        threading.Thread(target=write, daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def since(self, moment: float) -> list[Commit]:
        return [commit for commit in self.commits.copy() if commit.began >= moment]

    def await_commit(self) -> Commit:
        """Returns a commit that begins after this call."""
        moment = time.monotonic()
        eventually(lambda: require(self.since(moment), "the database takes no orders"))
        return self.since(moment)[0]

    def compare(self, start: float, reader: Server) -> tuple[list[Commit], list[Commit]]:
        """Returns the commits since a time that the database has, and those that it lacks."""
        commits = self.since(start)
        rows = set(eventually(lambda: self.site.rows(reader.address, "orders")))
        return [it for it in commits if str(it.number) in rows], [it for it in commits if str(it.number) not in rows]


class Failover:
    def __init__(self, team: Team) -> None:
        self.team = team
        self.ledger = Ledger(team)
        self.versions = itertools.count(1)
        # This stands in for a registry, since no node could copy the image from a dead one.
        for server in team.servers[1:]:
            server.steer("image", "load", team.postgres, f"--data-dir={server.data}")
        life_shop.install_builder(team.laptop)
        compose = team.laptop.folder / "compose.yaml"
        compose.write_text(compose.read_text().replace("  data:\n", VOLUME))
        self.version = self.write_version()
        team.laptop.steer("deploy", "--observe=1s")

    def write_version(self) -> str:
        version = f"v{next(self.versions)}"
        life_shop.edit(self.team.laptop, version)
        life_shop.build(self.team.laptop)
        return version

    def volume_row(self, reader: Server) -> str:
        listed = reader.read("volume", "list", f"--namespace={NAMESPACE}")
        require(listed.code == 0, listed.output)
        return listed.output.splitlines()[-1]

    def owner(self, reader: Server) -> Server:
        node = self.volume_row(reader).split()[1]
        return next(server for server in self.team.servers if server.name == node)

    def is_protected(self) -> None:
        claim = self.team.servers[0].read("get", "pvc", "data", f"--namespace={NAMESPACE}", "--output=json")
        require(claim.code == 0, claim.output)
        messages = {it["type"]: it["message"] for it in json.loads(claim.output)["status"].get("conditions", [])}
        require("as soon as" in messages.get("AutomaticPromotion", ""), f"no fast failover is in effect: {messages}")

    def play(self, fault: "Fault") -> str:
        """Injects a fault, checks the promotion, and brings the old node back. Returns a summary."""
        self.ledger.await_commit()
        eventually(self.is_protected)
        start = time.monotonic()
        time.sleep(WARM_UP)
        victim = self.owner(self.team.servers[0])
        reader = next(server for server in self.team.servers if server is not victim)
        failed_at = time.monotonic()
        with fault.inject(self, victim):
            eventually(lambda: require(self.owner(reader) is not victim, self.volume_row(reader)))
            self.ledger.await_commit()
            # A second writer would show in these seconds.
            time.sleep(WARM_UP)
            kept, lost = self.ledger.compare(start, reader)
            row = self.volume_row(reader)
        outage = min(commit.ended for commit in kept if commit.began > failed_at + WARM_UP) - failed_at
        require(outage <= MAX_OUTAGE, f"the database was back only after {outage:.0f} s")
        span = check_one_writer(kept, lost)
        reported = int(re.findall(r"losing up to (\d+)s", row)[0])
        require(not fault.stops_node or span <= reported, f"{span:.0f} s of commits are lost, but the list says: {row}")
        self.check_return(victim, reader, start, lost)
        return f"back after {outage:.0f} s, {len(lost)} commits in {span:.0f} s lost, up to {reported} s reported"

    def check_return(self, victim: Server, reader: Server, start: float, lost: list[Commit]) -> None:
        """Checks that the old node serves the site again, from the promoted database."""
        eventually(lambda: require(reader.read("get", "nodes").output.count(" Ready ") == 3, "a node is not ready"))
        eventually(lambda: require(self.ledger.await_commit().version == self.version, "another version answers"))
        time.sleep(WARM_UP)
        require(self.owner(reader) is not victim, "the volume has gone back to its old node")
        _, missing = self.ledger.compare(start, victim)
        require(missing == lost, f"the old node's return has changed the lost commits from {lost} to {missing}")

    @contextmanager
    def power_cut(self, victim: Server) -> Iterator[None]:
        victim.cut_power()
        yield
        victim.boot()
        victim.await_ready()

    @contextmanager
    def one_way_partition(self, victim: Server) -> Iterator[None]:
        """Drops the victim's packets to the other servers. It still hears them, and visitors still reach it."""
        others = [server.address for server in self.team.servers if server is not victim]
        for address in others:
            victim.host.run("ip", "neighbour", "replace", address, "lladdr", "02:00:00:00:00:01", "dev", "eth0")
        yield
        for address in others:
            victim.host.run("ip", "neighbour", "delete", address, "dev", "eth0")

    @contextmanager
    def power_cut_with_deploy(self, victim: Server) -> Iterator[None]:
        """The release may fail, since its migration needs the database. The command has to report the true result."""
        version = self.write_version()
        with self.power_cut(victim):
            time.sleep(5)
            command = self.team.laptop.start("deploy", "--observe=1s")
            yield
            result = command.result()
            print(f"     the deploy exits with {result.code}: {result.output.splitlines()[-1]}", flush=True)
            if result.code == 0:
                self.version = version


def check_one_writer(kept: list[Commit], lost: list[Commit]) -> float:
    """Checks that the new database took no commit while the old one still did. Returns the seconds of lost commits."""
    if not lost:
        return 0
    first = min(commit.ended for commit in lost)
    last = max(commit.began for commit in lost)
    between = [commit for commit in kept if first < commit.began and commit.ended < last]
    require(not between, f"two databases took commits at the same time: {between[:3]}")
    return max(last - first, 0)


@dataclass(frozen=True)
class Fault:
    inject: Callable[[Failover, Server], AbstractContextManager[None]]
    # False if the old database keeps taking commits until it is fenced.
    stops_node: bool = True


FAULTS = {
    "power-cut": Fault(Failover.power_cut),
    "partition": Fault(Failover.one_way_partition, stops_node=False),
    "deploy": Fault(Failover.power_cut_with_deploy),
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask suite failover", description=__doc__)
    parser.add_argument("--only", action="append", choices=FAULTS, help="a fault; can be repeated")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    prepare(options.output)
    enclose()
    with ExitStack() as stack:
        # Cgroups have the name of their node, and must not be those of another run.
        servers = [f"{letter}-{os.getpid()}" for letter in "abc"]
        team = Team(stack, options.output.resolve(), options.steer.resolve(), servers)
        try:
            failover = Failover(team)
            with failover.ledger.writing():
                for name in options.only or FAULTS:
                    print(f"{name:10} {failover.play(FAULTS[name])}", flush=True)
        except (AssertionError, TimeoutError) as error:
            print(f"failed: {error}; the logs are in {options.output}", flush=True)
            for words in (["volume", "list", "-A"], ["get", "pods", "-A", "--output=wide"], ["why"]):
                print(f"$ steer {' '.join(words)}\n{team.laptop.read(*words).output}", flush=True)
            sys.exit(1)


if __name__ == "__main__":
    main()
