"""The alerts that a server sends to a webhook on its loopback, in Alertmanager's format and at the default interval."""

import json
import sys
from dataclasses import dataclass
from pathlib import Path

from cluster import Host

PORT = 9099
FLAG = f"--findings-webhook=http://127.0.0.1:{PORT}/api/v2/alerts"


@dataclass(frozen=True)
class Alert:
    """The namespace is empty for an object that has none, such as a node."""

    namespace: str
    start: str
    severity: str
    reason: str
    description: str


class Webhook:
    def __init__(self, host: Host) -> None:
        script = Path(__file__).resolve().parent / "release_webhook.py"
        host.start_until("listening", "webhook", sys.executable, "-B", script, str(PORT))
        self.log = host.directory / "webhook.log"

    def alerts(self) -> list[Alert]:
        """Returns each alert once, as it first arrived. The server repeats an alert until it is resolved."""
        alerts: dict[str, Alert] = {}
        lines = self.log.read_text().splitlines(keepends=True)
        # The other lines are the webhook's own log, or are still being written.
        for line in (line for line in lines if line.startswith("[") and line.endswith("\n")):
            for item in json.loads(line):
                labels = item["labels"]
                start = item["startsAt"]
                description = item["annotations"]["description"]
                alert = Alert(labels.get("namespace", ""), start, labels["severity"], labels["reason"], description)
                alerts.setdefault(f"{labels} {start}", alert)
        return list(alerts.values())
