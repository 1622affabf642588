"""The reconciliation of one kind of resources."""

import time
from typing import Any, Dict, List

from .resources import Resource, read
from .store import ResourceStore

#: Seconds between status checks.
POLL = 0.05


class Controller:
    """The cluster's controller for one kind. Its loop runs in the cluster: this view gives it work, and follows it."""

    def __init__(self, store: ResourceStore, kind: str) -> None:
        self.store = store
        self.kind = kind

    def status(self) -> Dict[str, Dict[str, Any]]:
        """Returns the status of each resource by name."""
        return {read(document).name: document["status"] for document in self.store.documents(self.kind)}

    def pending(self) -> List[str]:
        """Returns the names of the resources whose workers are not yet as their specs say."""
        return [read(document).name for document in self.store.documents(self.kind) if not _is_reconciled(document)]

    def reconcile(self, *resources: Resource, timeout: float = 30) -> None:
        """Applies resources, and waits until they are reconciled. Without any, it waits for all of the kind.

        Raises TimeoutError with the names of those that are still pending.
        """
        for resource in resources:
            if resource.kind != self.kind:
                raise ValueError(f"{resource.name} is a {resource.kind}, not a {self.kind}")
        for resource in resources:
            self.store.apply(resource)
        names = {resource.name for resource in resources}
        deadline = time.monotonic() + timeout
        while pending := [name for name in self.pending() if not names or name in names]:
            if time.monotonic() >= deadline:
                raise TimeoutError(f"{self.kind} {', '.join(pending)}: not reconciled within {timeout} s")
            time.sleep(POLL)


class ContainerController(Controller):
    """The controller that runs a worker for each Container."""

    def __init__(self, store: ResourceStore) -> None:
        super().__init__(store, "Container")


class ReplicaSetController(Controller):
    """The controller that keeps each ReplicaSet at its replica count."""

    def __init__(self, store: ResourceStore) -> None:
        super().__init__(store, "ReplicaSet")


class ServiceController(Controller):
    """The controller that matches each Service's selector to workers."""

    def __init__(self, store: ResourceStore) -> None:
        super().__init__(store, "Service")


def _is_reconciled(document: Dict[str, Any]) -> bool:
    status = document["status"]
    if document["kind"] == "Container":
        return status["ready"] or status["phase"] == "Succeeded"
    if document["kind"] == "ReplicaSet":
        return status["ready"] == document["spec"].get("replicas", 1)
    # A Service has no workers of its own.
    return True
