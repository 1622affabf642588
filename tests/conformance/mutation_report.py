"""The records of a run, their mechanical counts, and the files in which a model scores the rest."""

import base64
import json
import re
import time
from collections import Counter
from dataclasses import asdict, dataclass, field
from enum import Enum
from typing import Any

from mutation_alerts import Alert
from mutation_applications import COMPOSE, PASSWORD

# A misspelled password keeps one of its ends.
LEAKS = (PASSWORD[:9], PASSWORD[-9:], base64.b64encode(PASSWORD.encode()).decode()[:12])
SCORING = """Score each effective mutant by its text output:

- **cause named**: a finding names the mutated field, file, key or object, or says what is wrong so exactly that its
  reader goes straight there. A symptom alone, such as "crashes" or "responds with 502", is not enough.
- **not named**: anything else, also a finding that blames the harmless change.
- **harmful remedy**, in addition: following a remedy would break what works, lose data, or use another namespace.

For a survivor or a healthy application with a finding or an alert, say whether it is true."""


def clock(seconds: float) -> str:
    """Returns the time of day in UTC, which alerts use too."""
    return time.strftime("%H:%M:%S", time.gmtime(seconds))


class Outcome(Enum):
    EFFECTIVE = "effective mutants"
    SURVIVED = "survivors"
    UNSTEADY = "mutants whose check changed around the diagnosis"
    REJECTED = "rejected mutants"
    STOPPED = "failed releases that left the old version working"
    NOT_RESTORED = "failed releases that left the application broken"
    ERROR_IGNORED = "successful releases with a new error"
    UNNOTICED = "successful releases that broke the application, without an error"
    HEALTHY = "healthy applications"
    CLUSTER = "clusters of healthy applications"
    BROKEN = "runs that went wrong"


# The outcomes that fail the suite, and those whose records are always shown in full.
WRONG = (Outcome.BROKEN, Outcome.NOT_RESTORED, Outcome.ERROR_IGNORED)
DETAILED = (*WRONG, Outcome.EFFECTIVE, Outcome.STOPPED, Outcome.UNNOTICED)


@dataclass(frozen=True)
class Diagnosis:
    command: str
    text: str
    json: Any
    # When it was made, if the record has diagnoses from several times.
    moment: str = ""

    @property
    def findings(self) -> list[Any]:
        return list(self.json.get("findings", []))

    @property
    def output(self) -> str:
        return f"{self.text}\n{json.dumps(self.json)}"

    def transcript(self) -> str:
        block = f"```console\n$ {self.command}\n{self.text.rstrip()}\n```"
        if not self.moment:
            return block
        # The text is from a second command, so it may lack a finding that was only brief.
        findings = [f"- {one['severity']} {one['reason']}: {one['cause']}" for one in self.findings]
        return "\n".join([f"At {self.moment}:", "", *findings, "", block])


@dataclass
class Record:
    """The name is also that of the namespace."""

    name: str
    is_compose: bool
    outcome: Outcome = Outcome.BROKEN
    facts: dict[str, str] = field(default_factory=dict)
    diagnoses: list[Diagnosis] = field(default_factory=list)
    alerts: list[Alert] = field(default_factory=list)

    @property
    def findings(self) -> list[Any]:
        return [finding for diagnosis in self.diagnoses for finding in diagnosis.findings]

    @property
    def leaks(self) -> bool:
        outputs = [one.output for one in self.diagnoses] + [alert.description for alert in self.alerts]
        return any(leak in output for output in outputs for leak in LEAKS)

    def names_other_copy(self) -> bool:
        copies = {name for one in self.diagnoses for name in re.findall(r"\b[a-z]+-[0-9a-f]{6}\b", one.output)}
        return any(name != self.name and name.startswith(f"{self.name.partition('-')[0]}-") for name in copies)

    def section(self) -> str:
        lines = [f"### {self.name}", "", *(f"- {name}: {fact}" for name, fact in self.facts.items())]
        if self.leaks:
            lines.append("- **The planted password shows.**")
        for alert in self.alerts:
            title = f"Alert from {alert.start} ({alert.severity}, {alert.reason}):"
            lines += ["", title, "", "```text", alert.description.rstrip(), "```"]
        for diagnosis in self.diagnoses:
            if diagnosis.findings or not diagnosis.moment:
                lines += ["", diagnosis.transcript()]
        return "\n".join(lines)


def counts(records: list[Record]) -> str:
    outcomes = Counter(record.outcome for record in records)
    lines = []
    for outcome in filter(outcomes.get, Outcome):
        found = sum(bool(record.findings) for record in records if record.outcome is outcome)
        detail = "" if outcome in (Outcome.REJECTED, Outcome.STOPPED, *WRONG) else f", {found} with a finding"
        missed = f", {outcomes[outcome] - found} with none" if outcome is Outcome.EFFECTIVE else ""
        alerted = sum(bool(record.alerts) for record in records if record.outcome is outcome)
        alerts = f", {alerted} with an alert" if outcome in (Outcome.HEALTHY, Outcome.CLUSTER) else ""
        lines.append(f"{outcome.value}: {outcomes[outcome]}{detail}{missed}{alerts}")
    lines.append(f"outputs with the planted password: {sum(record.leaks for record in records)}")
    lines.append(f"outputs that name another copy's namespace: {sum(map(Record.names_other_copy, records))}")
    findings = [json.dumps(finding) for record in records if record.is_compose for finding in record.findings]
    lines.append(f"Compose findings that name the file: {sum(COMPOSE in one for one in findings)} of {len(findings)}")
    return "\n".join(f"- {line}" for line in lines)


def page(title: str, records: list[Record]) -> str:
    """Returns the counts, each record that needs a judgement in full, and a line for each other."""
    parts = [f"# {title}", counts(records), SCORING]
    for outcome in Outcome:
        chosen = [record for record in records if record.outcome is outcome]
        if chosen:
            parts.append(f"## {outcome.value.capitalize()}")
        quiet = []
        for record in chosen:
            if outcome in DETAILED or record.findings or record.alerts or record.leaks:
                parts.append(record.section())
            else:
                quiet.append(f"- {record.name}: {'; '.join(f'{name}: {fact}' for name, fact in record.facts.items())}")
        if quiet:
            parts += ["### Without a finding", "\n".join(quiet)]
    return "\n\n".join(parts) + "\n"


def as_json(records: list[Record]) -> str:
    def entry(record: Record) -> dict[str, object]:
        outputs = {f"{one.command} # {one.moment}" if one.moment else one.command: one.json for one in record.diagnoses}
        results = {"leaks": record.leaks, "outputs": outputs, "alerts": [asdict(alert) for alert in record.alerts]}
        return {"outcome": record.outcome.name.lower(), **record.facts, **results}

    return json.dumps({record.name: entry(record) for record in records}, indent=1)
