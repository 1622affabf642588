"""Measures four commands of Docker Compose and of `steer compose` in turns: see `cargo xtask bench compose-speed`."""

import argparse
import json
import statistics
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import stock_images
from cluster import TIMEOUT, prepare
from compose_applications import archive_of
from compose_engines import Engine, start_docker, start_steer

PORTS = range(8001, 8011)
SERVE = "trap 'exit 0' TERM; hostname > /tmp/index.html; httpd -f -h /tmp & wait"
AWAIT_ANSWERS = 'for port; do until "$0" wget -qO /dev/null 127.0.0.1:$port 2> /dev/null; do sleep 0.01; done; done'


def write_project(engine: Engine) -> Path:
    folder = engine.host.directory / "ten"
    folder.mkdir()
    service = {"image": "busybox:1", "command": ["sh", "-c", SERVE]}
    services = {f"web{port}": service | {"ports": [f"127.0.0.1:{port}:80"]} for port in PORTS}
    (folder / "compose.yaml").write_text(json.dumps({"services": services}))
    return folder


def measure(engine: Engine, folder: Path) -> dict[str, float]:
    """Returns the seconds of each command."""

    def start() -> None:
        engine.output(folder, "up", "-d")
        busybox = stock_images.packaged("bin/busybox")
        engine.host.run("timeout", str(TIMEOUT), "sh", "-c", AWAIT_ANSWERS, busybox, *map(str, PORTS))

    commands: dict[str, Callable[[], object]] = {
        "`up -d`, until all answer": start,
        "`up -d` without a change": lambda: engine.output(folder, "up", "-d"),
        "`exec` of `true`": lambda: engine.output(folder, "exec", "-T", f"web{PORTS[0]}", "true"),
        "`down`": lambda: engine.output(folder, "down"),
    }
    seconds = {}
    for name, command in commands.items():
        # What the last command has left to do in the background does not count for this one.
        time.sleep(1)
        began = time.monotonic()
        command()
        seconds[name] = time.monotonic() - began
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench compose-speed", description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    prepare(options.output)
    with ExitStack() as stack:
        engines = (start_docker(stack, options.output), start_steer(stack, options.output, options.steer.resolve()))
        projects = [(engine, write_project(engine)) for engine in engines]
        for engine in engines:
            engine.load(archive_of("busybox:1", options.output))
        runs = [[measure(engine, folder) for engine, folder in projects] for _ in range(options.runs)]
    print("| Command | Docker Compose | `steer compose` | Ratio |\n|---|---|---|---|")
    for name in runs[0][0]:
        docker, steer = (statistics.median(run[side][name] for run in runs) for side in (0, 1))
        print(f"| {name} | {docker:.2f} s | {steer:.2f} s | {docker / steer:.1f} |")


if __name__ == "__main__":
    main()
