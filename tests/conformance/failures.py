"""Runs the cases of `tests/recordings` on real kubelets, and records each after one minute and after fifteen."""

import argparse
import json
import sched
import shutil
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from cluster import prepare, wait
from control_plane import ControlPlane, Json
from enclosure import enclose
from failure_images import start_registries
from kubelets import Node, create_bridge
from recording import items, record

RECORDINGS = Path(__file__).resolve().parents[1] / "recordings"
MINUTES = (1, 15)
# Seconds between the starts of two cases, so that a kubelet on a small machine starts each pod without delay.
SPACING = 2
# The seconds at which the node `restarted` restarts again.
LATER_RESTARTS = (90, 420)
# The nodes that a case can ask for, and what happens to each.
FAULTS = {
    "lost": Node.stop_kubelet,
    "no-runtime": Node.stop_runtime,
    "stuck": Node.break_runc,
    "full": Node.fill_disk,
    "no-addresses": Node.leak_addresses,
    "restarted": Node.restart,
}


@dataclass
class Case:
    """See `tests/recordings/README.md`."""

    name: str
    node: str | None
    deletes_pods: bool
    objects: list[Json] = field(default_factory=list)
    changes: list[Json] = field(default_factory=list)

    def starts_healthy(self) -> bool:
        return bool(self.node or self.changes or self.deletes_pods)

    def collection(self, item: Json) -> str:
        prefix = "api" if item["apiVersion"] == "v1" else "apis"
        return f"/{prefix}/{item['apiVersion']}/namespaces/{self.name}/{item['kind'].lower()}s"

    def path(self, item: Json) -> str:
        return f"{self.collection(item)}/{item['metadata']['name']}"

    def create(self, plane: ControlPlane) -> None:
        plane.create_namespace(self.name)
        for item in self.objects:
            plane.request("POST", self.collection(item), item)


def read_cases() -> list[Case]:
    # Python has no parser for YAML, so kubectl converts the documents, with an empty patch.
    convert = ["kubectl", "patch", "--local", "--type=merge", "--patch={}", r'--output=jsonpath={@}{"\n"}']
    cases: list[Case] = []
    for line in subprocess.check_output([*convert, f"--filename={RECORDINGS / 'cases'}"]).splitlines():
        item = json.loads(line)
        if item["kind"] == "Namespace":
            notes = item["metadata"]["annotations"]
            cases.append(Case(item["metadata"]["name"], notes.get("node"), notes.get("delete") == "pods"))
            continue
        case = cases[-1]
        if case.path(item) in map(case.path, case.objects):
            case.changes.append(item)
        else:
            case.objects.append(item)
    return cases


def are_ready(plane: ControlPlane, path: str, at_least: int) -> bool:
    listed = items(plane, path)
    conditions = [condition for item in listed for condition in item["status"].get("conditions", [])]
    ready = sum(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)
    return ready == len(listed) and ready >= at_least


def start_nodes(plane: ControlPlane, cases: list[Case]) -> dict[str, Node]:
    create_bridge()
    names = ["worker", *(case.node for case in cases if case.node)]
    nodes = {name: Node(plane, name, number, is_dedicated=number > 0) for number, name in enumerate(names)}
    plane.disconnect()
    wait(lambda: are_ready(plane, "/api/v1/nodes", len(nodes)), f"the nodes are not ready: see {plane.directory}")
    return nodes


def begin(plane: ControlPlane, case: Case, nodes: dict[str, Node], timetable: sched.scheduler) -> None:
    """Brings about the failure of a case, and plans its recordings."""
    if not case.starts_healthy():
        case.create(plane)
    if case.node:
        FAULTS[case.node](nodes[case.node])
    if case.node == "restarted":
        for seconds in LATER_RESTARTS:
            timetable.enter(seconds, 0, nodes[case.node].restart)
    for change in case.changes:
        plane.request("PATCH", case.path(change), change)
    if case.deletes_pods:
        plane.request("DELETE", f"/api/v1/namespaces/{case.name}/pods")
    for minutes in MINUTES:
        file = plane.directory / f"{minutes}m/{case.name}.json"
        timetable.enter(minutes * 60, 0, partial(record, plane, case.name, case.node, file))


def run(plane: ControlPlane, cases: list[Case]) -> None:
    plane.start_scheduler()
    start_registries(plane)
    nodes = start_nodes(plane, cases)
    for case in filter(Case.starts_healthy, cases):
        case.create(plane)
        pods = f"/api/v1/namespaces/{case.name}/pods"
        wait(partial(are_ready, plane, pods, 1), f"the pods of {case.name} are not ready: see {plane.directory}")
    print(f"running {len(cases)} cases for {max(MINUTES)} minutes each", flush=True)
    timetable = sched.scheduler()
    for number, case in enumerate(cases):
        timetable.enter(number * SPACING, 0, partial(begin, plane, case, nodes, timetable))
    timetable.run()


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask suite failures", description=__doc__)
    cases = read_cases()
    names = [case.name for case in cases]
    parser.add_argument("--only", action="append", choices=names, metavar="NAME", help="record only this case")
    # Set by xtask: the directory for the logs of the programs.
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    output = options.output.resolve()
    prepare(output)
    enclose()
    # The names of controllers in Events include the name of their host.
    subprocess.check_call(["hostname", "control-plane"])
    with ExitStack() as stack:
        plane = ControlPlane(stack, output, has_kubelets=True)
        run(plane, [case for case in cases if case.name in (options.only or names)])
        # An interrupted run replaces no recording.
        for minutes in MINUTES:
            shutil.copytree(output / f"{minutes}m", RECORDINGS / f"{minutes}m", dirs_exist_ok=True)
    print(f"the recordings are in {RECORDINGS}")


if __name__ == "__main__":
    main()
