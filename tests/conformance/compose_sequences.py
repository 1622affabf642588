"""Plays the same commands on Docker and on `steer`: see `cargo xtask suite compose-sequences`.

The commands are either generated for an application, or come from a scripted scenario.
Docker plays first, and its observations are a recording. `steer` has to reach each of them in turn.
"""

import argparse
import json
import random
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypedDict

from cluster import TIMEOUT, prepare
from compose_applications import APPLICATIONS
from compose_differences import Difference, reason_for
from compose_engines import Engine, start_docker, start_steer
from compose_observer import Observation, Played
from compose_scenario_player import PlayedScenario
from compose_scenarios import SCENARIOS


class Step(TypedDict):
    step: str
    observed: Observation


class Recording(TypedDict):
    # The name of an application or a scenario.
    application: str
    steps: list[Step]


def generate(services: dict[str, Any], seed: str, length: int) -> list[str]:
    """Returns `length` choices after the first start. Each choice is one step or two."""
    chance = random.Random(seed)
    steps = ["up -d", *(f"mark {key}" for key in sorted(services))]
    for _ in range(length):
        key = chance.choice(sorted(services))
        choices = [
            ["up -d"],
            ["up -d --wait"],
            [f"up -d {key}"],
            [f"up -d --force-recreate {key}"],
            [f"edit {key}", "up -d"],
            [f"image {services[key]['image']}", "up -d"],
            ["stop", "start"],
            ["stop", "up -d"],
            [f"stop {key}"],
            [f"start {key}"],
            [f"restart {key}"],
            [f"kill {key}"],
            [f"stop {key}", "rm -f"],
            [f"crash {key}"],
            [f"mark {key}"],
            [f"run --rm -T {key} false"],
            ["down", "up -d"],
            ["down -v", "up -d"],
        ]
        if "deploy" in services[key] and "replicas" in services[key]["deploy"]:
            choices += [[f"scale {key}={count}"] for count in (1, 3, 5)]
        steps += chance.choice(choices)
    return steps


def set_up(stack: ExitStack, engine: Engine, name: str, archives: Path) -> Played | PlayedScenario:
    if name in SCENARIOS:
        return PlayedScenario.create(engine, SCENARIOS[name], archives)
    return Played.create(stack, engine, name, archives)


def record(application: str, seed: int, length: int, directory: Path) -> Recording:
    with ExitStack() as stack:
        played = set_up(stack, start_docker(stack, directory), application, directory.parent)
        if isinstance(played, Played):
            planned = generate(played.services, f"{application}-{seed}", length)
        else:
            planned = SCENARIOS[application].steps
        steps: list[Step] = []
        for step in planned:
            played.play(step)
            if not played.settles():
                print(f"{directory.name:12} ends before `{step}`, after which Docker's containers keep crashing")
                break
            steps.append({"step": step, "observed": played.observe()})
    return {"application": application, "steps": steps}


def compare(steps: list[str], in_docker: Observation, here: Observation) -> list[Difference]:
    differences = []
    for name in sorted(in_docker | here):
        if in_docker.get(name) != here.get(name):
            service, fact = name.split(maxsplit=1)
            values = (in_docker.get(name, ""), here.get(name, ""))
            differences.append(Difference(steps, service, fact, *values, in_docker))
    return differences


def await_agreement(
    played: Played | PlayedScenario, steps: list[str], in_docker: Observation, patience: int
) -> list[Difference]:
    """Returns the differences once each has a reason, or once waiting cannot help any more."""
    deadline = time.monotonic() + patience
    while True:
        differences = compare(steps, in_docker, played.observe())
        # The result of a command that has exited is final.
        is_final = all(reason_for(one) or one.service == "command" for one in differences)
        if is_final or time.monotonic() > deadline:
            return differences
        time.sleep(0.3)


def replay(recording: Recording, directory: Path, steer: Path, patience: int) -> bool:
    """Prints the differences of a recording on `steer`, and returns whether each has a reason."""
    reasons = set()
    agrees = True
    with ExitStack() as stack:
        engine = start_steer(stack, directory, steer)
        played = set_up(stack, engine, recording["application"], directory.parent)
        steps: list[str] = []
        for recorded in recording["steps"]:
            steps.append(recorded["step"])
            played.play(recorded["step"])
            differences = await_agreement(played, steps, recorded["observed"], patience)
            if unexplained := [difference for difference in differences if not reason_for(difference)]:
                agrees = False
                is_generated = isinstance(played, Played)
                print(f"{directory.name:12} differs after: {'; '.join(steps) if is_generated else steps[-1]}")
                for one in unexplained:
                    print(f"    {one.service} {one.fact}: {one.here!r}, in Docker {one.in_docker!r}", flush=True)
                # Most steps of a scenario are independent, so the remaining ones are still worth comparing.
                if is_generated:
                    break
            reasons |= set(map(reason_for, differences))
    if not agrees:
        return False
    print(f"{directory.name:12} agrees in {len(steps)} steps", flush=True)
    for reason in sorted(filter(None, reasons)):
        print(f"    except that {reason}", flush=True)
    return True


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite compose-sequences", description=__doc__)
    names = [*APPLICATIONS, *SCENARIOS]
    parser.add_argument("--only", action="append", choices=names, help="an application or a scenario; can be repeated")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=2, help="the number of sequences for each application")
    parser.add_argument("--length", type=int, default=10, help="the number of choices in a sequence")
    parser.add_argument("--replay", action="append", type=Path, help="a recording, in place of Docker; can be repeated")
    parser.add_argument("--patience", type=int, default=TIMEOUT, help="seconds in which `steer` has to agree")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> None:
    options = arguments()
    recordings = {path.stem: json.loads(path.read_text()) for path in options.replay or ()}
    prepare(options.output)
    print(f"-- playing sequences; logs and recordings are in {options.output}", flush=True)
    if not recordings:
        for application in dict.fromkeys(options.only or [*APPLICATIONS, *SCENARIOS]):
            is_scripted = application in SCENARIOS
            for seed in range(options.seed, options.seed + (1 if is_scripted else options.seeds)):
                name = application if is_scripted else f"{application}-{seed}"
                recordings[name] = record(application, seed, options.length, options.output / name)
                (options.output / f"{name}.json").write_text(json.dumps(recordings[name], indent=1) + "\n")
    steer = options.steer.resolve()
    results = [replay(one, options.output / name, steer, options.patience) for name, one in recordings.items()]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
