"""Deploys each mutant as a release, and checks the verdict against `steer why` and the application's visitors."""

import json
import time
import traceback

from life_machines import Result
from mutation_applications import COMPOSE, GATEWAY_PORT, MANIFESTS, Files, as_text, identity, workloads
from mutation_copies import STARTS, Copy, Site
from mutation_faults import Mutant
from mutation_report import Diagnosis, Outcome, Record
from mutation_stages import require

# Seconds of traffic before the release, which the release compares its own traffic with.
BASELINE = 10
# Seconds from a release's last diagnosis to the exit of `steer deploy`.
EXIT_TIME = 2
# Shorter than the default, so that a release that never becomes ready does not hold up the run.
TIMEOUT = "--timeout=45s"
GROUP = "gateway.networking.k8s.io"
KINDS = {"GatewayClass": "gatewayclasses", "Gateway": "gateways", "HTTPRoute": "httproutes"}


def definition(kind: str) -> dict[str, object]:
    """Returns a CRD of the Gateway API, without its schema."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    scope = "Cluster" if kind == "GatewayClass" else "Namespaced"
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{KINDS[kind]}.{GROUP}", "annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "spec": {"group": GROUP, "scope": scope, "names": {"kind": kind, "plural": KINDS[kind]}, "versions": [version]},
    }


def add_gateway(site: Site) -> None:
    """Creates the Gateway that the routes of all copies share."""
    routes = {"namespaces": {"from": "All"}}
    listener = {"name": "http", "protocol": "HTTP", "port": GATEWAY_PORT, "allowedRoutes": routes}
    spec = {"gatewayClassName": "steersman", "listeners": [listener]}
    gateway = {"apiVersion": f"{GROUP}/v1", "kind": "Gateway", "metadata": {"name": "public"}, "spec": spec}
    path = site.directory / "gateway.yaml"
    path.write_text(as_text(MANIFESTS, {identity(item): item for item in (*map(definition, KINDS), gateway)}))
    require(site.server.read("apply", f"--filename={path}"))


def deploy(copy: Copy, files: Files, *flags: str) -> Result:
    copy.write(files)
    return copy.steer("deploy", *flags) if copy.application.is_compose else copy.inside("deploy", *flags)


def errors(diagnosis: Diagnosis, before: float) -> set[str]:
    """Leaves out the errors that began later than a time, such as a scheduled run's right after the release."""
    limit = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(before))
    findings = (one for one in diagnosis.findings if one["severity"] == "Error" and (one["since"] or "") < limit)
    return {json.dumps([one["object"], one["reason"]]) for one in findings}


def failing_schedule(copy: Copy) -> str:
    """Runs the application's schedules, and returns the first failure or an empty text."""
    files = copy.application.files
    for name, service in workloads(files).items() if COMPOSE in files else ():
        for schedule in service.get("x-steersman", {}).get("schedules", {}):
            result = copy.steer("compose", "run", "--rm", f"--schedule={schedule}", name)
            if result.code != 0:
                return f"the schedule {schedule} fails: {result.output.strip():.200}"
    return ""


def judge_success(copy: Copy, known: set[str], record: Record) -> Outcome:
    last_diagnosis = time.time() - EXIT_TIME
    diagnosis = copy.diagnose()
    record.diagnoses.append(diagnosis)
    copy.await_visits()
    problem = copy.problem() or failing_schedule(copy)
    record.facts["check"] = problem or "passes"
    if errors(diagnosis, last_diagnosis) - known:
        return Outcome.ERROR_IGNORED
    return Outcome.UNNOTICED if problem else Outcome.SURVIVED


def judge_failure(copy: Copy, record: Record) -> Outcome:
    copy.write(copy.application.files)
    copy.await_visits()
    try:
        copy.await_working()
        problem = failing_schedule(copy)
    except RuntimeError as error:
        problem = str(error)
    record.facts["check"] = problem or "the old version works"
    return Outcome.NOT_RESTORED if problem else Outcome.STOPPED


def release(copy: Copy, mutant: Mutant, record: Record) -> Outcome:
    if copy.validate(mutant.files).code != 0:
        return Outcome.REJECTED
    with STARTS:
        require(deploy(copy, copy.application.files, "--observe=0s"))
        copy.await_working()
    time.sleep(BASELINE)
    known = errors(copy.diagnose(), time.time())
    result = deploy(copy, mutant.files, TIMEOUT)
    record.diagnoses.append(Diagnosis("steer deploy", result.output, {}))
    if result.code not in (0, 1):
        raise RuntimeError(result.output)
    return judge_success(copy, known, record) if result.code == 0 else judge_failure(copy, record)


def try_release(mutant: Mutant, site: Site) -> Record:
    copy = Copy(site, mutant.application, mutant.name)
    record = Record(mutant.name, mutant.application.is_compose)
    record.facts = {"place": str(mutant.place), "mutation": mutant.change}
    with copy.running():
        try:
            record.outcome = release(copy, mutant, record)
        except Exception:
            record.facts["error"] = traceback.format_exc()
    return record
