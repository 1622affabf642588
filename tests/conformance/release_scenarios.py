"""The rows with further steps: rollbacks, `steer why` and alerts."""

import re
import signal
import time
from collections.abc import Callable

from cluster import REGISTRY
from life_machines import Command
from release_bad import DEFAULTS, GET, GUNICORN, MANIFESTS, NGINX, NODE, SHOP, SHORT
from release_projects import (
    HOST,
    NAME,
    NEW,
    OLD,
    VOLUME,
    compose,
    gunicorn,
    healthcheck,
    ingress,
    manifests,
    nginx,
    node,
    postgres,
)
from release_trials import Row, Trial, Wrong
from release_visitors import Request

# Seconds until a rollback has brought back the old version. The interrupted release would last for minutes.
ROLLBACK_TIME = 20
# Seconds until an outage or a failed release is reported, and between two attempts to read the report.
REPORT_TIME = 100
REPORT_INTERVAL = 5
# The key in the Compose file, or the field that it becomes.
READ_ONLY = "read_only|readOnlyRootFilesystem"


def await_texts(trial: Trial, source: str, read: Callable[[], str], *texts: str) -> None:
    deadline = time.monotonic() + REPORT_TIME
    while trial.missing(output := read(), *texts) and time.monotonic() < deadline:
        time.sleep(REPORT_INTERVAL)
    trial.check_texts(source, output, *texts)


def start_outage(trial: Trial) -> Command:
    """Starts the second release, and waits until its unhealthy pod has replaced the old one."""
    trial.write(trial.row.second)
    deploy = trial.start("deploy", *trial.row.options)
    while not trial.visit(trial.row.probe).has_failed:
        if deploy.process.poll() is not None:
            raise Wrong("the release ended before the site went down")
        time.sleep(1)
    time.sleep(REPORT_INTERVAL)
    return deploy


def roll_back(trial: Trial, *number: str) -> None:
    rollback = trial.start("rollback", *number)
    trial.check_live(OLD, seconds=ROLLBACK_TIME)
    if (code := trial.finish(rollback, ROLLBACK_TIME).code) != 0:
        trial.problems.append(f"the rollback exited with {code}")
    trial.check_live(OLD)


def rollback_after_interrupt(trial: Trial) -> None:
    deploy = start_outage(trial)
    deploy.process.send_signal(signal.SIGINT)
    trial.check_texts("the output", trial.finish(deploy).output, *trial.row.texts)
    roll_back(trial, "1")


def rollback_beside_deploy(trial: Trial) -> None:
    """A colleague rolls back while the pipeline is still waiting. The pipeline has to fail."""
    deploy = start_outage(trial)
    roll_back(trial)
    trial.check_result(trial.finish(deploy, ROLLBACK_TIME))


def rollback_twice(trial: Trial) -> None:
    trial.release()
    roll_back(trial)
    # It may refuse, or change nothing.
    trial.steer("rollback")
    trial.check_live(OLD)


def why_explains_release(trial: Trial) -> None:
    trial.release()
    changes = (f"This release changes.*({READ_ONLY})", "This release changes.*VERSION")
    trial.check_texts("`steer why`", trial.steer("why").output, f"{NAME}-2", *trial.row.texts, *changes)


def webhook_reports_release(trial: Trial) -> None:
    trial.release()
    await_texts(trial, "the webhook", trial.site.webhook_log.read_text, f"{NAME}-2", *trial.row.texts)


def why_reports_outage(trial: Trial) -> None:
    """Applies the second version without a release. The row's texts are those of the diagnosis."""
    trial.write(trial.row.second)
    trial.code = trial.steer("apply", "--filename=.").code
    if trial.code != trial.row.code:
        raise Wrong(f"`steer apply` exited with {trial.code}")
    await_texts(trial, "`steer why`", lambda: trial.steer("why").output, *trial.row.texts)


def database_keeps_pod(trial: Trial) -> None:
    def identity() -> list[str]:
        pod = trial.steer("get", "pod/db-0", "--output=json").output
        return re.findall(r'"(?:uid|containerID|deletionTimestamp)": "[^"]*"', pod)

    before = identity()
    trial.release()
    if not before or identity() != before:
        trial.problems.append("the database's pod was replaced")


PATIENT = VOLUME | healthcheck(start_period="3m")
HEALTHY = compose(node(OLD) | PATIENT)
UNHEALTHY = compose(node(NEW, {"*": 500}) | PATIENT)

SCENARIOS = [
    Row(
        "rollback-after-interrupt",
        HEALTHY,
        UNHEALTHY,
        DEFAULTS,
        1,
        ("steer rollback",),
        may_lose_requests=True,
        steps=rollback_after_interrupt,
    ),
    Row(
        "rollback-beside-deploy",
        HEALTHY,
        UNHEALTHY,
        DEFAULTS,
        1,
        ("rollback|rolled back",),
        may_lose_requests=True,
        steps=rollback_beside_deploy,
    ),
    Row("rollback-twice", NGINX, compose(nginx(NEW)), ("--observe=0s",), 0, ("succeeded",), steps=rollback_twice),
    Row(
        "why-explains-release",
        GUNICORN,
        compose(gunicorn(NEW) | {"read_only": True}),
        DEFAULTS,
        1,
        (r"compose\.yaml:\d+", "temporary directory", READ_ONLY, "VERSION"),
        steps=why_explains_release,
    ),
    Row(
        "webhook-reports-release",
        NODE,
        compose(node(NEW, {"*": 400})),
        SHORT,
        1,
        (f"{GET} returned 400",),
        steps=webhook_reports_release,
    ),
    Row(
        "why-reports-404s",
        MANIFESTS,
        manifests(node(OLD, SHOP), ingress({"rewrite-target": "/app"})),
        DEFAULTS,
        0,
        (f"{HOST}|ingress/web", r"\b(404|4xx)\b", "rewrite-target"),
        may_lose_requests=True,
        lead_time=20,
        steps=why_reports_outage,
    ),
    Row(
        "why-reports-hangs",
        MANIFESTS,
        manifests(node(NEW, {"*": "hang"})),
        DEFAULTS,
        0,
        ("no response|unanswered|not answered", "ROUTES"),
        visitors=(Request(patience=10),),
        may_lose_requests=True,
        lead_time=20,
        steps=why_reports_outage,
    ),
    Row(
        "database-keeps-pod",
        compose(nginx(OLD), db=postgres()),
        compose(nginx(OLD), db=postgres(f"{REGISTRY}/postgres:51")),
        DEFAULTS,
        1,
        ("cannot pull the new image",),
        steps=database_keeps_pod,
    ),
]
