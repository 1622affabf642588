"""The differences between Docker Compose and `steer compose` that stay. `docs/reference/compose.md` lists each."""

from dataclasses import dataclass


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
    return None
