"""The state that the commands have reported, and its comparison with the cluster after each step."""

import json
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar

from cluster import TIMEOUT
from life_machines import NAMESPACE, Server, Team
from life_shop import Visitors

# The orders in a row that each gateway has to get acknowledged, before the site counts as working.
STREAK = 3
# Seconds for the cluster to reach a state. After a reboot, a container may wait out its growing delay first.
PATIENCE = 2 * TIMEOUT

Value = TypeVar("Value")


def require(condition: object, problem: str) -> None:
    if not condition:
        raise AssertionError(problem)


def eventually(check: Callable[[], Value]) -> Value:
    """Repeats a check until it passes."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.3)


def release_number(output: str, verdict: str) -> int:
    """Returns the number of the release for which a command has printed a verdict."""
    found = re.search(rf"release {NAMESPACE}-(\d+){verdict}", output)
    if not found:
        raise AssertionError(f"no release is followed by {verdict!r} in:\n{output}")
    return int(found[1])


@dataclass
class Expected:
    """The reports of the commands so far."""

    # The version of each release that has succeeded, by its number.
    releases: dict[int, str] = field(default_factory=dict)
    # The numbers of the orders that a restore may have taken back, and of those that it must have taken back.
    uncertain: list[range] = field(default_factory=list)
    reverted: list[range] = field(default_factory=list)
    # The database's password. If it is empty, the Compose file's default applies.
    password: str = ""

    @property
    def version(self) -> str:
        return self.releases[max(self.releases)]


class Checks:
    def __init__(self, team: Team, visitors: Visitors) -> None:
        self.team = team
        self.visitors = visitors

    def items(self, *words: str) -> list[Any]:
        listed = self.team.laptop.read(*words, "--output=json")
        require(listed.code == 0, f"`steer {' '.join(words)}` fails: {listed.output}")
        return list(json.loads(listed.output)["items"])

    def pods(self, service: str) -> list[Any]:
        pods = self.items("get", "pods", f"--namespace={NAMESPACE}")
        return [pod for pod in pods if pod["spec"]["containers"][0]["name"] == service]

    def database_server(self) -> Server:
        node = self.pods("db")[0]["spec"]["nodeName"]
        return next(server for server in self.team.servers if server.name == node)

    def phases(self) -> dict[int, str]:
        return {it["spec"]["number"]: it.get("status", {}).get("phase", "") for it in self.items("releases")}

    def pod_uids(self) -> set[str]:
        pods = self.items("get", "pods", f"--namespace={NAMESPACE}")
        return {pod["metadata"]["uid"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}

    def finish_time(self, number: int) -> str:
        return str(next(it["status"]["finishedAt"] for it in self.items("releases") if it["spec"]["number"] == number))

    def has_backup_since(self, time: str) -> None:
        listed = self.team.laptop.read("backup", "repository", "list").output
        times = [line.split()[1] for line in listed.splitlines() if line.startswith("after-change-")]
        require(any(found[:19] >= time[:19] for found in times), f"no backup follows the release at {time}:\n{listed}")

    def has_phase(self, number: int, phase: str) -> None:
        found = self.phases().get(number)
        require(found == phase, f"release {number} is {found} instead of {phase}")

    def is_listed(self, expected: Expected) -> None:
        phases = self.phases()
        current = max((number for number, phase in phases.items() if phase == "Succeeded"), default=None)
        require(current == max(expected.releases), f"release {max(expected.releases)} is not the current one: {phases}")

    def pods_have_settled(self) -> None:
        """Checks that no pod is left that could still answer with another version."""
        for service, count in (("web", 2), ("db", 1)):
            pods = [pod for pod in self.pods(service) if pod["status"]["phase"] not in ("Succeeded", "Failed")]
            ready = [pod for pod in pods if is_ready(pod)]
            require(len(pods) == len(ready) == count, f"{len(ready)} of the {len(pods)} pods of {service} are ready")

    def answers(self, version: str | None, mark: int) -> None:
        """Checks the last orders at each gateway. Without a version, they have to fail."""
        for address in self.visitors.addresses:
            last = [order for order in self.visitors.since(mark) if order.address == address][-STREAK:]
            found = [order.version for order in last]
            require(found == [version] * STREAK, f"{address} does not answer with {version}: {last}")

    def why_is_clean(self) -> None:
        """The cluster may have warnings, as for the files that a restore keeps aside. The project has none."""
        cluster = self.team.laptop.read("why")
        require(cluster.code == 0, f"the site works, but `steer why` has an error:\n{cluster.output}")
        project = self.team.pipeline.read("why", f"--namespace={NAMESPACE}", "--output=json")
        is_clean = project.code == 0 and not json.loads(project.output)["findings"]
        require(is_clean, f"the site works, but the pipeline's `steer why` has a finding:\n{project.output}")

    def why_has_an_error(self) -> None:
        for client, flags in ((self.team.laptop, []), (self.team.pipeline, [f"--namespace={NAMESPACE}"])):
            why = client.read("why", *flags)
            has_error = why.code == 1 and re.search(r"^Error ", why.output, re.MULTILINE)
            require(has_error, f"the site is down, but `steer why` on the {client.name} says:\n{why.output}")

    def site_is_down(self) -> None:
        mark = self.visitors.mark()
        eventually(lambda: self.answers(None, mark))
        eventually(self.why_has_an_error)

    def site_works(self, expected: Expected) -> None:
        eventually(lambda: self.is_listed(expected))
        eventually(self.pods_have_settled)
        mark = self.visitors.mark()
        eventually(lambda: self.answers(expected.version, mark))
        eventually(self.why_is_clean)
        self.has_all_rows(expected)
        self.migrations_ran_once(expected)

    def rows(self, table: str) -> list[str]:
        return eventually(lambda: self.visitors.site.rows(self.visitors.addresses[0], table))

    def has_all_rows(self, expected: Expected) -> None:
        acknowledged = {order.number for order in self.visitors.since(0) if order.version}
        rows = [int(row) for row in self.rows("orders")]
        excused = expected.uncertain + expected.reverted
        missing = [number for number in acknowledged - set(rows) if not any(number in span for span in excused)]
        require(not missing, f"acknowledged orders are missing: {sorted(missing)}")
        left = [number for number in rows if any(number in span for span in expected.reverted)]
        require(not left, f"orders from after the backup have outlasted its restore: {left}")
        require(len(rows) == len(set(rows)), "an order is stored twice")

    def migrations_ran_once(self, expected: Expected) -> None:
        """The table lives in the migrated database, so it also shows a restore that mixes old data with new objects."""
        runs = self.rows("runs")
        require(len(runs) == len(set(runs)), f"a migration has run twice: {runs}")
        missing = set(expected.releases.values()) - set(runs)
        require(not missing, f"the migrations of {sorted(missing)} have not run against this data")

    def has_migrated_once(self, version: str) -> None:
        runs = self.rows("runs").count(version)
        require(runs == 1, f"the migration of {version} has run {runs} times")


def is_ready(pod: Any) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
