"""The differences between Docker and `steer` that stay.

Each one is listed in `docs/reference/compose.md` or `docs/reference/docker-command.md`.
"""

from dataclasses import dataclass

from compose_scenario_player import RESTART_ENGINE
from stock_images import PATH


@dataclass(frozen=True)
class Difference:
    """A fact with two values. An empty value stands for a fact that is missing."""

    # All steps so far.
    steps: list[str]
    service: str
    fact: str
    in_docker: str
    here: str
    # All facts of the step in Docker.
    observed: dict[str, str]


@dataclass(frozen=True)
class KnownResult:
    """A step of a scenario whose result differs. Each pair holds Docker's value, followed by ours."""

    # Text that identifies the step.
    step: str
    exit_codes: tuple[int, int] = (0, 0)
    outputs: tuple[str, str] = ("", "")

    def covers(self, difference: Difference) -> bool:
        expected = {"exit code": tuple(map(str, self.exit_codes)), "output": self.outputs}.get(difference.fact)
        return self.step in difference.steps[-1] and expected == (difference.in_docker, difference.here)


STOPS_DEPENDENCIES = "`up` also stops the dependencies that it started"
ON_FAILURE_RETURNS = "a service with `restart: on-failure` starts again after a cluster restart"
WEB_EXITS = "web-1 exited with code 0\n"
WEB_RUNS = "[web started]\n[web got TERM]\n"

KNOWN_RESULTS = {
    STOPS_DEPENDENCIES: [
        KnownResult("up web'", outputs=(WEB_RUNS + WEB_EXITS, f"{WEB_RUNS}db-1 exited with code 0\n{WEB_EXITS}")),
    ],
    ON_FAILURE_RETURNS: [KnownResult("ps --services", outputs=("always\nunless\n", "always\nfailure\nunless\n"))],
    "`down -v` fails if a remaining service uses one of the volumes": [KnownResult("down --volumes", (0, 1))],
    "`exec` exits with 1 if the user, the group or the working directory does not exist": [
        KnownResult(flag, (126, 1)) for flag in ("-u missing", "-u app:missing", "-w /missing", "-w relative")
    ],
    "`docker exec` exits with 127 if the program does not exist": [
        KnownResult(step, (126, 127)) for step in ("web missing", "shop_db missing")
    ],
    "repeating `pause` or `unpause` is not an error": [KnownResult("pause web # again", (1, 0))],
    "`top` has fewer columns": [
        KnownResult(
            "top web", outputs=("SERVICE # UID PID PPID C STIME TTY TIME CMD\n", "SERVICE # UID PID PPID TIME CMD\n")
        ),
    ],
    "an invalid filter or template exits with 2": [
        KnownResult("-f nothing=1", (1, 2)),
        KnownResult("'{{.Name'", (1, 2)),
    ],
    "an anonymous volume is named after its project, service and path": [
        KnownResult("volume ls -q | grep shop_", outputs=("shop_data\n", "shop_data\nshop_db-srv\n")),
    ],
    "container IDs have 32 digits": [KnownResult("ps -aq --no-trunc", outputs=("64\n", "32\n"))],
    "`ps` and `inspect` do not show the image's defaults": [
        KnownResult("{{.Command}}", outputs=('"serve"\n', '""\n')),
        KnownResult(".Config.Env", outputs=(f"\nNAME=web\nPATH={PATH}\n", "\nNAME=web\n")),
    ],
    "`ps` does not quote a command's arguments, and cuts it off without an ellipsis": [
        KnownResult(
            "--no-trunc --format '{{.Command}}'",
            outputs=(
                '"sh -c \'seq 3; sleep…"\n"sh -c \'seq 3; sleep 1; echo warned >&2; exit 3\'"\n',
                '"sh -c seq 3; sleep 1"\n"sh -c seq 3; sleep 1; echo warned >&2; exit 3"\n',
            ),
        ),
    ],
    "`inspect` has fewer fields": [
        KnownResult(".HostConfig", (0, 1), ("unless-stopped\n", "")),
        KnownResult(".Mountpoint", (0, 1), ("one\n", "")),
    ],
    "`logs` prints a container's standard error to standard output": [
        KnownResult("logs shop-once-1 2> /dev/null", outputs=("1\n2\n3\n", "1\n2\n3\nwarned\n")),
    ],
    "`cp` does not support `-`": [
        KnownResult("cp shop_db:/data/notes -", (0, 2), ("notes/\nnotes/deep/\nnotes/deep/second\nnotes/first\n", "")),
        KnownResult("cp - shop_db", (0, 1), ("one\n", "")),
    ],
    "`cp` needs a running container": [KnownResult("cp shop-once-1:", (0, 1), ("from the image\n", ""))],
}


def reason_in_scenario(difference: Difference) -> str | None:
    """Like `reason_for`, for the differences that only the scripted scenarios produce."""
    step = difference.steps[-1]
    has_restarted = RESTART_ENGINE in difference.steps
    match difference.service, difference.in_docker, difference.here:
        case "command", _, _:
            reasons = (why for why, known in KNOWN_RESULTS.items() if any(one.covers(difference) for one in known))
            return next(reasons, None)
        case "shop-web-1", "exited(128)", "exited(0)":
            return "a container that cannot get its published port does not exit with 128"
        # That stop can arrive before the container has set its signal handler.
        case "shop-web-1", "created" | "exited(128)", "exited(0)" | "exited(137)" if step.startswith("with_port"):
            return "a container starts and is then stopped if a program on the host has its port"
        case "shop-failure-1", "exited(0)", "running" if has_restarted:
            return ON_FAILURE_RETURNS
        case "shop-always-1", "running", "exited(0)" if difference.steps[-2:] == [
            "docker compose stop",
            RESTART_ENGINE,
        ]:
            return "a stopped service stays stopped after a cluster restart, even with `restart: always`"
        case "shop-db-1", "running", "exited(0)" if "up web'" in step or (
            "--exit-code-from" in step and difference.steps[-2].endswith(" down")
        ):
            return STOPS_DEPENDENCIES
    return None


def reason_for(difference: Difference) -> str | None:
    """Returns the reason for which a difference stays, if there is one."""
    values = (difference.in_docker, difference.here)
    if difference.fact.startswith("addresses of") and values == ("1", "2"):
        return "a service with one container also has a stable address, so that nginx follows a rollout"
    if difference.fact == "file /srv/samples/mark" and not difference.in_docker:
        return "every user may write to a volume that has no files of the image, as to any claim"
    is_scaled = any(step.startswith(f"scale {difference.service}=") for step in difference.steps)
    if difference.fact == "file /tmp/mark" and is_scaled:
        return "the number of a container follows the name of its pod, so a scale can move it"
    if difference.fact == "file /tmp/mark" and difference.service == "collector":
        return "a tmpfs belongs to the pod, and keeps its files when the container restarts"
    is_start = difference.fact == "exit code" and difference.steps[-1].startswith(("start ", "restart "))
    if is_start and values == ("0", "1") and not difference.observed.get(f"{difference.steps[-1].split()[-1]} state"):
        return "`start` and `restart` fail for a service without a container, since nothing has happened"
    is_wait = difference.fact == "exit code" and "--wait" in difference.steps[-1]
    if is_wait and values == ("1", "0") and "exited(0)" in difference.observed.values():
        return "`up --wait` takes a service that has ended with 0 for complete, and Docker for failed"
    return reason_in_scenario(difference)
