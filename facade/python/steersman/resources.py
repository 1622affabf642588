"""Resources and their documents."""

from dataclasses import dataclass, field
from typing import Any, Dict, Optional

#: Placeholder for the Python program that runs the function.
WORKER = "steersman.worker"


@dataclass
class Resource:
    """A resource of the cluster."""

    kind: str
    name: str
    spec: Dict[str, Any] = field(default_factory=dict)
    metadata: Dict[str, Any] = field(default_factory=dict)


class Container(Resource):
    """A worker."""

    @property
    def module_name(self) -> Optional[str]:
        return self.spec.get("module")

    @property
    def function_name(self) -> Optional[str]:
        return self.spec.get("function")

    @property
    def parameters(self) -> Dict[str, Any]:
        return self.spec.get("parameters") or {}


class ReplicaSet(Resource):
    """Numbered replicas of a container."""

    @property
    def container_name(self) -> Optional[str]:
        return self.spec.get("container")

    @property
    def replicas(self) -> int:
        return self.spec.get("replicas", 1)


class Service(Resource):
    """A name for all containers that match a glob."""

    @property
    def selector(self) -> Optional[str]:
        return self.spec.get("selector")


KINDS = {"Container": Container, "ReplicaSet": ReplicaSet, "Service": Service}


def read(document: Dict[str, Any]) -> Resource:
    """Returns the resource for a document of the cluster."""
    spec = dict(document.get("spec") or {})
    if WORKER in (spec.get("command") or []):
        # The command that runs the function is internal.
        spec.pop("command")
        spec.pop("env", None)
    metadata = dict(document.get("metadata") or {})
    name = metadata.get("name", "")
    if "replicaset" in metadata:
        metadata = {"replicaset": metadata["replicaset"]}
    return KINDS[document["kind"]](document["kind"], name, spec, metadata)
