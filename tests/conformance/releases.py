"""Deploys good and bad releases of real servers, and compares each verdict with what visitors get."""

import argparse
import os
import shutil
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path

from cluster import prepare
from enclosure import enclose
from release_bad import BAD
from release_good import GOOD
from release_scenarios import SCENARIOS
from release_trials import Row, Site, Trial

# The scenarios take the longest, so they start first.
TABLES = {"scenario": SCENARIOS, "bad": BAD, "good": GOOD}
ROWS = {row.name: row for table in TABLES.values() for row in table}
KINDS = {row.name: kind for kind, table in TABLES.items() for row in table}
NAME_WIDTH = max(map(len, ROWS))
HEADER = f"{'ROW':{NAME_WIDTH}}  KIND      EXIT  SECONDS  FAILED REQUESTS  RESULT"


def play(site: Site, row: Row) -> Trial:
    trial = Trial(site, row)
    try:
        trial.play()
    except Exception as error:
        (trial.logs / "traceback.log").write_text(traceback.format_exc())
        trial.problems.append(f"the suite itself failed: {error!r}")
    return trial


def table_line(trial: Trial) -> str:
    visits = trial.visitors.visits
    failed = f"{sum(visit.has_failed for visit in visits)} of {len(visits)}" if visits else "-"
    code = "-" if trial.code is None else trial.code
    result = f"WRONG: {'; '.join(trial.problems)}" if trial.problems else "ok"
    return f"{trial.name:{NAME_WIDTH}}  {KINDS[trial.name]:8}  {code:>4}  {trial.duration:7.0f}  {failed:>15}  {result}"


def counts(trials: list[Trial]) -> list[str]:
    lines = []
    for kind in TABLES:
        if selected := [trial for trial in trials if KINDS[trial.name] == kind]:
            lines.append(f"{kind}: {sum(not trial.problems for trial in selected)} of {len(selected)} rows passed")
    return lines


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite releases", description=__doc__)
    parser.add_argument("--only", action="append", choices=ROWS, metavar="NAME", help="a row; can be repeated")
    parser.add_argument("--jobs", type=int, default=10, help="rows that run at the same time")
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help="the directory of the results, which is emptied")
    return parser.parse_args()


def main() -> None:
    options = arguments()
    if len(ROWS) != sum(map(len, TABLES.values())):
        sys.exit("two rows have the same name: rename one, since the name is also its namespace")
    rows = [row for name, row in ROWS.items() if not options.only or name in options.only]
    output, steer = options.output.resolve(), options.steer.resolve()
    # Cgroups have the name of their node, and must not be those of another run.
    node = f"node-{os.getpid()}"
    prepare(output)
    # The hosts have their own /tmp, unless the output is there.
    if steer.is_relative_to("/tmp") and not output.is_relative_to("/tmp"):
        steer = Path(shutil.copy(steer, output / "steer"))
    enclose()
    with ExitStack() as stack:
        site = Site(stack, output, node, steer, rows)
        threads = ThreadPoolExecutor(options.jobs)
        stack.callback(threads.shutdown, wait=False, cancel_futures=True)
        print(
            f"-- running {len(rows)} rows; the output of their commands is in {output / 'rows'}\n{HEADER}", flush=True
        )
        futures = [threads.submit(play, site, row) for row in rows]
        for future in as_completed(futures):
            print(table_line(future.result()), flush=True)
    trials = [future.result() for future in futures]
    (output / "results.txt").write_text("\n".join([HEADER, *map(table_line, trials), *counts(trials), ""]))
    print("\n".join(counts(trials)), flush=True)
    if wrong := [trial.name for trial in trials if trial.problems]:
        sys.exit(f"wrong rows: {', '.join(wrong)}")
    print(f"all {len(trials)} rows passed")


if __name__ == "__main__":
    main()
