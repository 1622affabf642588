"""Takes the healthy applications through each stage together, and records what `steer why` and the alerts report."""

import json
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import mutation_alerts
import mutation_framework_images
import mutation_images
import mutation_stages
from mutation_applications import MANIFESTS, Application, as_text, identity
from mutation_copies import Copy, Site
from mutation_report import Diagnosis, Outcome, Record, clock
from mutation_stages import Drain, require

# Seconds between the operations on two applications, so that their programs do not all start at once.
STAGGER = 0.7
# Seconds from the moment when the last application serves again to the second diagnosis, and to the next stage. The
# server holds back an alert for 45 seconds after a disruption and looks for new ones every 30, so a shorter stage could
# hide an alert behind the next disruption.
DIAGNOSIS_DELAY = 45
QUIET_TIME = 75
# The record for nodes, and for anything else that belongs to no application.
CLUSTER = "cluster"
# The namespace of a pod that fits on no node. Its alert proves that a false alarm would have arrived too.
CONTROL = "control"

Stage = Callable[[Copy], None]


def ask(copy: Copy, subject: list[str], moment: str) -> Diagnosis:
    """Runs `steer why`. To save CPU time, it gets the text output only if there is a finding."""
    moment = f"{clock(time.time())}, {moment}"
    report = copy.json("why", *subject)
    text = copy.inside("why", *subject).output if report["findings"] else ""
    return Diagnosis(" ".join(["steer why", *subject, "-n", copy.name]), text, report, moment)


class Run:
    def __init__(self, stack: ExitStack, site: Site, applications: list[Application]) -> None:
        self.site = site
        self.webhook = mutation_alerts.Webhook(site.server.host)
        self.copies = [Copy(site, application, application.name) for application in applications]
        self.records = {one.name: Record(one.name, one.is_compose, Outcome.HEALTHY) for one in applications}
        self.records[CLUSTER] = Record(CLUSTER, False, Outcome.CLUSTER)
        self.threads = ThreadPoolExecutor(len(applications) + 1)
        stack.callback(self.threads.shutdown, wait=False, cancel_futures=True)
        for copy in self.copies:
            stack.enter_context(copy.visited())

    def start_control(self) -> None:
        container = {"name": "main", "image": "busybox:1", "resources": {"requests": {"cpu": "1000"}}}
        metadata = {"name": "large", "namespace": CONTROL}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": CONTROL}}
        path = self.site.directory / "control.yaml"
        path.write_text(as_text(MANIFESTS, {identity(item): item for item in (namespace, pod)}))
        require(self.site.server.read("apply", f"--filename={path}"))

    def working(self) -> list[Copy]:
        return [copy for copy in self.copies if self.records[copy.name].outcome is Outcome.HEALTHY]

    def for_each(self, step: Stage, stagger: float) -> None:
        """Runs a step for each application. If the step fails, the application takes no part in later steps."""

        def attempt(copy: Copy) -> None:
            try:
                step(copy)
            except Exception:
                self.records[copy.name].outcome = Outcome.BROKEN
                self.records[copy.name].facts["error"] = traceback.format_exc()

        futures = []
        for copy in self.working():
            futures.append(self.threads.submit(attempt, copy))
            time.sleep(stagger)
        for future in futures:
            future.result()

    def diagnose(self, copy: Copy, moment: str) -> None:
        names = [f"namespace/{copy.name}", *(identity(item).lower() for item in copy.workloads())]
        diagnoses = [ask(copy, subject, moment) for subject in [[], *([name] for name in names)]]
        self.records[copy.name].diagnoses += diagnoses
        if any(diagnosis.findings for diagnosis in diagnoses):
            with copy.folder.with_suffix(".log").open("a") as log:
                log.write(f"# {diagnoses[-1].moment}\n{copy.state()}\n")

    def diagnose_cluster(self, moment: str) -> None:
        """Runs `steer why` without arguments, and keeps all findings but the control's."""
        report = json.loads(self.site.server.read("why", "--output=json").output)
        report["findings"] = [one for one in report["findings"] if one["object"].get("namespace") != CONTROL]
        text = self.site.server.read("why").output
        self.records[CLUSTER].diagnoses.append(Diagnosis("steer why", text, report, f"{clock(time.time())}, {moment}"))

    def stage(self, name: str, operate: Stage, stagger: float = STAGGER) -> None:
        began = time.time()
        print(f"-- {clock(began)} {name}", flush=True)
        recoveries = [began]

        def operate_and_diagnose(copy: Copy) -> None:
            start = clock(time.time())
            operate(copy)
            self.records[copy.name].facts[name] = f"from {start} to {clock(time.time())}"
            recoveries.append(time.time())
            self.diagnose(copy, f"when it served after the {name}")

        def diagnose_again(copy: Copy) -> None:
            self.diagnose(copy, f"a while after the {name}")
            if problem := copy.problem():
                raise RuntimeError(f"it stopped working after the {name}: {problem}\n{copy.state()}")

        self.for_each(operate_and_diagnose, stagger)
        time.sleep(max(0, max(recoveries) + DIAGNOSIS_DELAY - time.time()))
        self.diagnose_cluster(f"a while after the {name}")
        self.for_each(diagnose_again, STAGGER / 2)
        time.sleep(max(0, max(recoveries) + QUIET_TIME - time.time()))

    def drain(self, drain: Drain) -> None:
        drain.prepare(self.working())
        command = self.threads.submit(drain.run)
        self.stage("drain", drain.await_moved, stagger=0)
        if error := command.exception():
            self.fail(f"the drain failed: {error}")

    def fail(self, problem: str) -> None:
        self.records[CLUSTER].outcome = Outcome.BROKEN
        self.records[CLUSTER].facts.setdefault("error", problem)

    def finish(self) -> list[Record]:
        alerts = self.webhook.alerts()
        if not any(alert.namespace == CONTROL for alert in alerts):
            self.fail(f"the webhook did not get the control's alert, so it may have missed others: {self.webhook.log}")
        for alert in alerts:
            if alert.namespace != CONTROL:
                self.records.get(alert.namespace, self.records[CLUSTER]).alerts.append(alert)
        for copy in self.copies:
            self.records[copy.name].facts["failed visits"] = "; ".join(copy.outages()) or "none"
        return list(self.records.values())


def run(directory: Path, name: str, steer: Path, applications: list[Application]) -> list[Record]:
    """Runs the applications on a new cluster with two nodes. It needs the network of an enclosure."""
    files = str([application.files for application in applications])
    known = mutation_images.IMAGES | mutation_framework_images.IMAGES
    with ExitStack() as stack:
        site = Site(stack, directory, f"{name}-server", steer, mutation_alerts.FLAG)
        healthy = Run(stack, site, applications)
        site.add_agent(f"{name}-agent")
        site.add_laptop()
        site.load({image: make for image, make in known.items() if f"'{image}'" in files})
        healthy.start_control()
        drain = Drain(site)
        healthy.stage("first deploy", mutation_stages.deploy)
        healthy.stage("release", mutation_stages.release)
        healthy.stage("restart", mutation_stages.restart)
        healthy.drain(drain)
        return healthy.finish()
