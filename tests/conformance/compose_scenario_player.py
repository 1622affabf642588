"""Plays the steps of a scripted scenario, and observes what each has done.

A step is a line of shell that calls `docker` or `docker-compose`, which are the shims on the host with `steer`. The
observation consists of the step's exit code, its standard output and the state of every container in the projects.
Standard error counts only if the step redirects it, because the engines word their messages differently.
"""

import json
import re
import shlex
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import stock_images
from compose_engines import Engine
from compose_observer import SETTLE_SECONDS, Observation, state_of
from oci import Entry
from stock_images import Image, text

IMAGE = "scenario:1"
# The only step that is not a line of shell.
RESTART_ENGINE = "restart the engine"
# Seconds without a change after which the containers count as settled.
QUIET_SECONDS = 1

HOLD_PORT = """import socket, subprocess, sys
with socket.create_server(("", int(sys.argv[1]))):
    sys.exit(subprocess.call(sys.argv[2:]))
"""
# The functions that steps can call.
FUNCTIONS = f"""
# `fetch PORT` prints the page on a published port.
fetch() {{ "$BUSYBOX" timeout 5 "$BUSYBOX" wget -qO- "127.0.0.1:$1"; }}
# `with_port PORT COMMAND...` runs a command while a program on the host listens on the port.
with_port() {{ {shlex.join([sys.executable, "-c", HOLD_PORT])} "$@"; }}
# `eventually SCRIPT` repeats a script until it succeeds, and prints the output of that attempt.
eventually() {{
    for _ in $(seq 100); do printed=$(eval "$1") && echo "$printed" && return; sleep 0.3; done
    return 1
}}
terminal() {{ {shlex.join([sys.executable, str(Path(__file__).resolve().with_name("compose_terminal.py"))])} "$@"; }}
"""

# Serves the container's name on port 80, and reports the signals that it receives.
SERVE = """#!/bin/sh
trap 'echo "[$NAME got TERM]"; exit 0' TERM
trap 'echo "[$NAME got HUP]"' HUP
trap 'exit 7' USR1
echo "$NAME" > /tmp/index.html
httpd -f -p 80 -h /tmp &
echo "[$NAME started]"
while true; do wait; done
"""
PASSWD = """root:x:0:0::/root:/bin/sh
app:x:1000:1000::/home/app:/bin/sh
daemon:x:1001:50::/var/empty:/bin/false
"""
GROUP = """root:x:0:
wheel:x:10:root
audio:x:29:app
staff:x:50:app
app:x:1000:
"""


@dataclass(frozen=True)
class Scenario:
    # The Compose files by folder name. Steps run in the first folder.
    projects: dict[str, dict[str, Any]]
    # One step per line. A line that is indented continues the previous step.
    script: str

    @property
    def steps(self) -> list[str]:
        lines = re.sub(r"\n +", " ", self.script).splitlines()
        return [line for line in lines if line and not line.startswith("#")]


def service(name: str, **keys: object) -> dict[str, object]:
    """Returns a service that serves a name. Its grace period is so long that a busy machine does not kill it."""
    return {"image": IMAGE, "environment": {"NAME": name}, "stop_grace_period": "1m"} | keys


def image_archive(directory: Path) -> Path:
    archive = directory / "scenario.tar"
    if not archive.exists():
        files = {
            "bin/serve": text(SERVE, 0o755),
            "etc/passwd": text(PASSWD),
            "etc/group": text(GROUP),
            "root": Entry(mode=0o700),
            "home/app": Entry(owner=1000),
            "srv/seed.txt": text("from the image\n"),
        }
        archive.write_bytes(stock_images.archive(IMAGE, Image(files, {"Cmd": ["serve"]})))
    return archive


@dataclass
class PlayedScenario:
    """A scenario's projects on an engine."""

    engine: Engine
    folders: list[Path]
    exit_code: int = 0
    output: str = ""

    @classmethod
    def create(cls, engine: Engine, scenario: Scenario, archives: Path) -> "PlayedScenario":
        folders = [engine.host.directory / "projects" / name for name in scenario.projects]
        for folder, model in zip(folders, scenario.projects.values(), strict=True):
            folder.mkdir(parents=True)
            (folder / "compose.yaml").write_text(json.dumps(model, indent=2))
        engine.load(image_archive(archives))
        engine.host.environment["BUSYBOX"] = str(stock_images.packaged("bin/busybox"))
        return cls(engine, folders)

    def play(self, step: str) -> None:
        if step == RESTART_ENGINE:
            self.engine.restart()
            self.exit_code, self.output = 0, ""
            return
        ended = self.engine.run(self.folders[0], ["bash", "-o", "pipefail", "-c", FUNCTIONS + step], step)
        self.exit_code = ended.returncode
        self.output = ended.stdout.replace(str(self.engine.host.directory), "HOST")

    def settles(self) -> bool:
        """Waits until no container changes its state any more."""
        deadline = time.monotonic() + SETTLE_SECONDS
        last = None
        while (facts := self.observe()) != last:
            if time.monotonic() > deadline:
                return False
            last = facts
            time.sleep(QUIET_SECONDS)
        return True

    def observe(self) -> Observation:
        facts = {"command exit code": str(self.exit_code), "command output": self.output}
        for folder in self.folders:
            for line in self.engine.output(folder, "ps", "--all", "--format=json").splitlines():
                container = json.loads(line)
                facts[f"{container['Name']} state"] = state_of(container)
        return {name: value for name, value in sorted(facts.items()) if value}
