"""The routine operations that a healthy application goes through. None of them is a fault."""

import os
import time
import zlib
from copy import deepcopy
from typing import Any

from cluster import TIMEOUT
from life_machines import Result
from mutation_applications import COMPOSE, Files, identity, workloads
from mutation_copies import PAUSE, VISITS, Copy, Site

# A release leaves the workloads with these images unchanged.
DATABASES = ("postgres:15", "redis:7")


def require(result: Result) -> None:
    if result.code != 0:
        raise RuntimeError(f"a command exited with {result.code}:\n{result.output}")


def kubectl(site: Site, *words: str) -> None:
    site.server.start(*words, program=os.environ["STEERSMAN_KUBECTLS"].split(":")[0]).output()


def running_pods(copy: Copy) -> set[str]:
    pods = copy.json("get", "pods")["items"]
    return {pod["metadata"]["uid"] for pod in pods if pod["status"].get("phase") == "Running"}


def await_serving(copy: Copy, old_pods: set[str]) -> None:
    """Waits until the old pods are gone, every workload is rolled out, and several visits in a row succeed."""
    deadline = time.monotonic() + TIMEOUT
    while old_pods and old_pods & running_pods(copy):
        if time.monotonic() > deadline:
            raise RuntimeError(f"its old pods are still running:\n{copy.state()}")
        time.sleep(PAUSE)
    copy.await_working()
    copy.await_visits()
    while problems := [visit.problem for visit in copy.visits[-VISITS:] if visit.problem]:
        if time.monotonic() > deadline:
            raise RuntimeError(f"requests keep failing: {problems[-1]}\n{copy.state()}")
        time.sleep(PAUSE)


def roll_out(copy: Copy, files: Files) -> None:
    if copy.application.is_compose:
        copy.write(files)
        require(copy.steer("deploy"))
    else:
        require(copy.apply(files))
        for item in copy.workloads():
            require(copy.inside("rollout", "status", identity(item).lower()))


def with_release_number(files: Files) -> Files:
    """Returns the files with a new variable that no program reads."""
    files = deepcopy(files)
    for workload in workloads(files).values():
        container: Any = workload if COMPOSE in files else workload["spec"]["template"]["spec"]["containers"][0]
        if container["image"] in DATABASES:
            continue
        if COMPOSE in files:
            container.setdefault("environment", {})["RELEASE"] = "2"
        else:
            container.setdefault("env", []).append({"name": "RELEASE", "value": "2"})
    return files


def deploy(copy: Copy) -> None:
    roll_out(copy, copy.application.files)
    await_serving(copy, set())


def release(copy: Copy) -> None:
    before = running_pods(copy)
    roll_out(copy, with_release_number(copy.files))
    await_serving(copy, set())
    if not running_pods(copy) - before:
        raise RuntimeError("the release did not start a new pod")
    copy.requests += copy.application.later_requests


def restart(copy: Copy) -> None:
    """Replaces all pods, including databases. The application's name decides between a rollout and a deletion."""
    before = running_pods(copy)
    if zlib.crc32(copy.name.encode()) % 2:
        require(copy.inside("delete", "pods", "--field-selector=status.phase=Running", "--wait=false"))
    else:
        for item in copy.workloads():
            require(copy.inside("rollout", "restart", identity(item).lower()))
    await_serving(copy, before)


class Drain:
    """Keeps all pods on the agent's node until the drain, so that the drain moves every application."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.old_pods: dict[str, set[str]] = {}
        kubectl(site, "cordon", site.server.name)

    def prepare(self, copies: list[Copy]) -> None:
        """Gives each volume a standby. Without one, a volume stays behind and its application really is down."""
        kubectl(self.site, "uncordon", self.site.server.name)
        for copy in copies:
            self.old_pods[copy.name] = running_pods(copy)
        claims = [copy for copy in copies if copy.json("get", "pvc")["items"]]
        for copy in claims:
            kubectl(self.site, "annotate", "pvc", "--all", f"--namespace={copy.name}", "steersman.io/standby=5m")
        for copy in claims:
            condition = ("--for=condition=Standby", f"--timeout={TIMEOUT}s")
            kubectl(self.site, "wait", "pvc", "--all", f"--namespace={copy.name}", *condition)

    def run(self) -> None:
        flags = ("--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={TIMEOUT}s")
        kubectl(self.site, "drain", self.site.nodes[-1].name, *flags)

    def await_moved(self, copy: Copy) -> None:
        await_serving(copy, self.old_pods[copy.name])
