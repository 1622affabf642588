"""Measures `steer why` on generated faults of working applications, and on healthy applications with noisy logs."""

import argparse
import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import mutation_healthy
import mutation_releases
from cluster import prepare
from enclosure import enclose
from life_machines import Result
from mutation_applications import Application, for_releases, working
from mutation_copies import STARTS, Copy, Site
from mutation_faults import HALVES, Mutant, Timing, choose_decoy, generate
from mutation_frameworks import frameworks
from mutation_images import IMAGES
from mutation_noise import noisy
from mutation_report import WRONG, Outcome, Record, as_json, counts, page

# Seconds from a fault to its diagnosis, and between two changes of an application.
DELAY = 45
SPACING = 10
# The smallest application has too few places for more mutants in one half.
MAX_COUNT = 150


class Rejected(Exception):
    pass


def require_accepted(result: Result) -> None:
    if result.code != 0:
        raise Rejected(" ".join(line for line in result.output.splitlines() if "error" in line.lower())[:300])


def start(copy: Copy) -> None:
    with STARTS:
        result = copy.apply(copy.application.files)
        if result.code != 0:
            raise RuntimeError(f"it is rejected without a fault: {result.output}")
        copy.await_working()


def inject(copy: Copy, mutant: Mutant, record: Record) -> float:
    """Brings about the fault, and returns its time."""
    require_accepted(copy.validate(mutant.files))
    if mutant.timing is Timing.FIRST_APPLY:
        with STARTS:
            require_accepted(copy.apply(mutant.files))
            began = time.monotonic()
            copy.await_visits()
        return began
    start(copy)
    time.sleep(SPACING)
    files = mutant.files
    decoy = choose_decoy(mutant)
    if mutant.timing is Timing.DECOY_BEFORE:
        record.facts["harmless change"] = str(decoy)
        require_accepted(copy.update(decoy.added_to(copy.files)))
        time.sleep(SPACING)
        copy.await_working()
        files = decoy.added_to(files)
    require_accepted(copy.update(files))
    began = time.monotonic()
    if mutant.timing is Timing.DECOY_AFTER:
        time.sleep(SPACING)
        record.facts["harmless change"] = str(decoy)
        require_accepted(copy.update(decoy.added_to(files)))
    return began


def try_mutant(mutant: Mutant, site: Site) -> Record:
    copy = Copy(site, mutant.application, mutant.name)
    record = Record(mutant.name, mutant.application.is_compose)
    record.facts = {"place": str(mutant.place), "mutation": mutant.change, "timing": mutant.timing.value}
    with copy.running():
        try:
            began = inject(copy, mutant, record)
            time.sleep(max(0, began + DELAY - time.monotonic()))
            before = copy.problem()
            record.diagnoses.append(copy.diagnose())
            copy.folder.with_suffix(".log").write_text(copy.state())
            copy.await_visits()
            after = copy.problem()
            record.facts["check"] = before or after or "passes"
            steady = Outcome.EFFECTIVE if before else Outcome.SURVIVED
            record.outcome = steady if bool(before) == bool(after) else Outcome.UNSTEADY
        except Rejected as error:
            record.outcome = Outcome.REJECTED
            record.facts["message"] = str(error)
        except Exception:
            record.facts["error"] = traceback.format_exc()
    return record


def is_selected(options: argparse.Namespace, name: str) -> bool:
    return not options.only or name in options.only


def selected_mutants(options: argparse.Namespace) -> dict[str, list[Mutant]]:
    """Returns the mutants of each selected half."""
    halves = {}
    for half in options.half or (() if options.healthy else HALVES):
        mutants = generate(working(), options.seed, half, options.count)
        if options.releases:
            mutants += generate(for_releases(), options.seed, half, options.count // 2)
        halves[half] = [mutant for mutant in mutants if is_selected(options, mutant.name)]
    return {half: mutants for half, mutants in halves.items() if mutants}


def selected_healthy(options: argparse.Namespace) -> list[Application]:
    """Returns the Compose projects first, since `steer deploy` takes longer than an apply."""
    is_wanted = options.healthy or not (options.half or options.releases)
    applications = working() + frameworks() + noisy() if is_wanted else []
    return sorted((one for one in applications if is_selected(options, one.name)), key=lambda one: not one.is_compose)


def save(output: Path, name: str, title: str, records: list[Record]) -> None:
    (output / f"{name}.md").write_text(page(title, records))
    (output / f"{name}.json").write_text(as_json(records))
    print(f"{output / name}.md\n{counts(records)}", flush=True)


def run_mutants(options: argparse.Namespace, output: Path, node: str, halves: dict[str, list[Mutant]]) -> bool:
    """Returns whether every run went as planned."""
    has_gone_wrong = False
    with ExitStack() as stack:
        site = Site(stack, output, node, options.steer.resolve())
        site.load(IMAGES)
        attempt = mutation_releases.try_release if options.releases else try_mutant
        if options.releases:
            mutation_releases.add_gateway(site)
        threads = ThreadPoolExecutor(options.jobs)
        stack.callback(threads.shutdown, wait=False, cancel_futures=True)
        print(f"-- running {sum(map(len, halves.values()))} mutants, {options.jobs} at once", flush=True)
        futures = {half: [threads.submit(attempt, one, site) for one in mutants] for half, mutants in halves.items()}
        for half, pending in futures.items():
            records = [future.result() for future in pending]
            save(output, half, f"The set `{half}` with the seed {options.seed}", records)
            has_gone_wrong |= any(record.outcome in WRONG for record in records)
    return not has_gone_wrong


def run_healthy(options: argparse.Namespace, output: Path, node: str, applications: list[Application]) -> bool:
    """Returns whether all applications worked, without a finding or an alert."""
    print(f"-- running {len(applications)} healthy applications", flush=True)
    records = mutation_healthy.run(output, node, options.steer.resolve(), applications)
    failed = [record for record in records if record.outcome is Outcome.BROKEN or record.findings or record.alerts]
    for record in failed:
        print(f"{record.section()}\n")
    save(output, "healthy", "The healthy applications", records)
    if failed:
        print(f"FAILED: {', '.join(record.name for record in failed)}", flush=True)
    return not failed


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite mutations", description=__doc__)
    parser.add_argument("--half", action="append", choices=HALVES, help="this half of the mutants; can be repeated")
    parser.add_argument("--healthy", action="store_true", help="the healthy applications; by default all sets run")
    parser.add_argument(
        "--releases", action="store_true", help="deploy each mutant as a release, and check the verdict"
    )
    parser.add_argument("--seed", type=int, default=1, help="chooses the mutants")
    parser.add_argument("--count", type=int, default=60, help="mutants in each half, with those that have no effect")
    parser.add_argument("--only", action="append", metavar="NAME", help="a mutant or an application; can be repeated")
    parser.add_argument("--jobs", type=int, default=26, help="mutants that run at once")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help="the directory of the results, which is emptied")
    options = parser.parse_args()
    if options.count > MAX_COUNT:
        parser.error(f"--count is at most {MAX_COUNT}: take another seed for further mutants")
    return options


def main() -> None:
    options = arguments()
    output = options.output.resolve()
    halves = selected_mutants(options)
    healthy = selected_healthy(options)
    if not halves and not healthy:
        sys.exit("nothing is selected: the names of mutants depend on --seed and --count")
    # Cgroups have the name of their node, and must not be those of another run.
    node = f"node-{os.getpid()}"
    prepare(output)
    enclose()
    mutants_passed = not halves or run_mutants(options, output, node, halves)
    healthy_passed = not healthy or run_healthy(options, output, node, healthy)
    sys.exit(0 if mutants_passed and healthy_passed else 1)


if __name__ == "__main__":
    main()
