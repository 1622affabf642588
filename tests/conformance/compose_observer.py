"""Plays steps on one of the five applications, and observes what each has done.

The first process of every container writes its start and its end to a pipe, and kills the program on SIGUSR1.
"""

import json
import os
import shutil
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import stock_images
from cluster import TIMEOUT
from compose_applications import APPLICATIONS, FOLDERS, site_image
from compose_engines import Engine
from stock_images import Image, text

# Facts by their names, whose first word is a service: "db state" is "running".
Observation = dict[str, str]

FIRST_PROCESS = """#!/bin/sh
event=end
# A program that has only just started may ignore the signal.
stop() { event=stop; again=1; while kill -$1 $program 2> /dev/null; do sleep 0.1; done; }
for signal in TERM INT QUIT; do trap "stop $signal" $signal; done
trap 'again=1; kill -KILL $program' USR1
echo "start $SERVICE" > /journal/pipe
"$@" &
program=$!
# A signal interrupts the wait.
while again=; wait $program; code=$?; [ "$again" ]; do :; done
# A dependency that got its signal at the same time would end first.
[ "$event" = end ] || sleep 0.$DEPTH
echo "$event $SERVICE" > /journal/pipe
exit $code
"""
# Seconds without a change after which the containers count as settled.
QUIET_SECONDS = 1.5
SETTLE_SECONDS = 30
PLAYED = "played.json"
DEFAULT_NETWORKS = {"default": None}


def observed_image(name: str, version: int, directory: Path) -> Path:
    """Returns the archive of an image with the first process, and with its version in a file."""
    archive = directory / f"{name.replace(':', '-')}-version-{version}.tar"
    if not archive.exists():
        plain = site_image() if name == "site:1" else stock_images.STOCK[name]()
        files = plain.files | {"first": text(FIRST_PROCESS, 0o755), "version": text(str(version))}
        entrypoint: Any = plain.config.get("Entrypoint", [])
        image = Image(files, plain.config | {"Entrypoint": ["/first", *entrypoint]})
        archive.write_bytes(stock_images.archive(name, image))
    return archive


@dataclass
class Played:
    """An application on an engine."""

    engine: Engine
    folder: Path
    archives: Path
    model: dict[str, Any]
    pipe: int
    # The starts and ends since the last step began.
    journal: list[str] = field(default_factory=list)
    exit_code: int = 0
    steps: int = 0

    @classmethod
    def create(cls, stack: ExitStack, engine: Engine, name: str, archives: Path) -> "Played":
        folder = Path(shutil.copytree(FOLDERS / name, engine.host.directory / "my projects" / name))
        (folder / "journal").mkdir()
        os.mkfifo(folder / "journal/pipe")
        (folder / "journal/pipe").chmod(0o666)
        pipe = os.open(folder / "journal/pipe", os.O_RDWR | os.O_NONBLOCK)
        stack.callback(os.close, pipe)
        played = cls(engine, folder, archives, json.loads(engine.output(folder, "config", "--format=json")), pipe)
        for key, service in played.services.items():
            service.setdefault("environment", {}).update(SERVICE=key, DEPTH=str(played.depth(key)), EDIT="0")
            journal = {"type": "bind", "source": "./journal", "target": "/journal", "read_only": True}
            service.setdefault("volumes", []).append(journal)
            # A busy machine must not turn a stop into a kill.
            service["stop_grace_period"] = "1m"
            if service.get("command"):
                # A shell in the background ignores the SIGINT and the SIGQUIT of the images.
                service["stop_signal"] = "SIGTERM"
            # Docker refuses it beside a config with `content`.
            service.pop("read_only", None)
            if "healthcheck" in service or service["image"] == "site:1":
                # Docker would wait for 30 seconds.
                service.setdefault("healthcheck", {}).update(interval="1s", retries=TIMEOUT)
        played.save()
        for image in APPLICATIONS[name].images:
            engine.load(observed_image(image, 0, archives))
        stack.callback(engine.compose, folder, "--file", PLAYED, "down", "--volumes", "--timeout=0")
        return played

    @property
    def services(self) -> dict[str, Any]:
        return dict(self.model["services"])

    def depth(self, key: str) -> int:
        """Returns the length of the longest chain of dependencies of a service."""
        return max((self.depth(other) + 1 for other in self.services[key].get("depends_on", {})), default=0)

    def save(self) -> None:
        (self.folder / PLAYED).write_text(json.dumps(self.model, indent=2))

    def verb(self, *words: str) -> int:
        return self.engine.compose(self.folder, "--file", PLAYED, *words).returncode

    def marked_files(self, key: str) -> list[str]:
        """Returns a file of the container, and one in each volume."""
        mounts = self.services[key]["volumes"]
        return ["/tmp/mark", *(f"{mount['target']}/mark" for mount in mounts if mount["type"] == "volume")]

    def play(self, step: str) -> None:
        """Runs a verb, or one of the four steps that are none."""
        self.steps += 1
        self.journal.clear()
        self.exit_code = 0
        match step.split():
            case ["edit", key]:
                self.services[key]["environment"]["EDIT"] = str(self.steps)
                self.save()
            case ["image", name]:
                self.engine.load(observed_image(name, self.steps, self.archives))
            case ["crash", key]:
                # The end of the container may end this command too, so its code says nothing.
                self.verb("exec", "-T", key, "kill", "-USR1", "1")
            case ["mark", key]:
                script = f"for file; do echo {self.steps} >> $file; done; true"
                self.exit_code = self.verb("exec", "-T", key, "sh", "-c", script, "sh", *self.marked_files(key))
            case words:
                self.exit_code = self.verb(*words)

    def containers(self) -> list[Any]:
        listed = self.engine.output(self.folder, "--file", PLAYED, "ps", "--all", "--format=json")
        return sorted(map(json.loads, listed.splitlines()), key=lambda container: str(container["Name"]))

    def read_journal(self) -> None:
        try:
            self.journal += os.read(self.pipe, 1 << 16).decode().splitlines()
        except BlockingIOError:
            return

    def settles(self) -> bool:
        """Waits until nothing starts, ends or becomes healthy any more. A container that keeps crashing never does."""
        deadline = time.monotonic() + SETTLE_SECONDS
        last: object = None
        since = time.monotonic()
        while time.monotonic() - since < QUIET_SECONDS:
            if time.monotonic() > deadline:
                return False
            time.sleep(0.3)
            self.read_journal()
            states = [(it["Name"], it["State"], it["Health"]) for it in self.containers()]
            is_moving = any(state == "restarting" or health == "starting" for _, state, health in states)
            if is_moving or last != (states, len(self.journal)):
                last, since = (states, len(self.journal)), time.monotonic()
        return True

    def observe(self) -> Observation:
        containers = self.containers()
        facts = {"command exit code": str(self.exit_code)}
        running = [container for container in containers if container["State"] == "running"]
        for key in self.services:
            own = [container for container in containers if container["Service"] == key]
            facts[f"{key} containers"] = " ".join(container["Name"] for container in own)
            facts[f"{key} state"] = " ".join(sorted(state_of(container) for container in own))
            if any(container["Service"] == key for container in running):
                facts |= self.look_inside(key, running)
        self.read_journal()
        return {name: value for name, value in (facts | self.order()).items() if value}

    def look_inside(self, key: str, running: list[Any]) -> Observation:
        """Returns the version and the files of a service's first container, and the names that it resolves."""
        commands = {"image": "cat /version", "edit": "echo $EDIT"}
        commands |= {f"file {file}": f"cat {file}" for file in self.marked_files(key)}
        networks = set(self.services[key].get("networks", DEFAULT_NETWORKS))
        for container in running:
            other = self.services[container["Service"]]
            for network in networks & set(other.get("networks", DEFAULT_NETWORKS)):
                aliases = (other.get("networks", DEFAULT_NETWORKS)[network] or {}).get("aliases", [])
                for name in (container["Service"], container["Name"], *aliases):
                    commands[f"addresses of {name}"] = f"nslookup -type=a {name}. 127.0.0.11 | grep -c ^Name:"
        script = "".join(f"echo $({command} 2> /dev/null)\n" for command in commands.values())
        lines = self.engine.compose(self.folder, "--file", PLAYED, "exec", "-T", key, "sh", "-c", script).stdout
        return {f"{key} {name}": line for name, line in zip(commands, lines.splitlines(), strict=False)}

    def order(self) -> Observation:
        """Returns the starts, stops and other ends of each service, and their order where a dependency demands one."""
        facts = {}
        for key, service in self.services.items():
            for event in ("start", "stop", "end"):
                own = f"{event} {key}"
                if own not in self.journal:
                    continue
                facts[f"{key} {event}s"] = str(self.journal.count(own))
                for name, dependency in service.get("depends_on", {}).items():
                    # Two programs that start in turn can reach their first line in either order.
                    is_ordered = event == "stop" or (event == "start" and dependency["condition"] != "service_started")
                    if is_ordered and f"{event} {name}" in self.journal:
                        is_first = self.journal.index(own) < self.journal.index(f"{event} {name}")
                        facts[f"{key} {event}s beside {name}"] = "before" if is_first else "after"
        return facts


def state_of(container: Any) -> str:
    if container["State"] == "exited":
        return f"exited({container['ExitCode']})"
    if container["State"] == "running" and container["Health"]:
        return str(container["Health"])
    return str(container["State"])
