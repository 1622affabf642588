"""The resources of a cluster as a store."""

from typing import TYPE_CHECKING, Any, Dict, List, Optional

from .resources import KINDS, Resource, read

if TYPE_CHECKING:
    from .cluster import KubernetesCluster


class ResourceStore:
    """Creates, reads, updates and deletes the resources of a cluster. It keeps no copy: each call is a request."""

    def __init__(self, cluster: "KubernetesCluster") -> None:
        self._cluster = cluster

    def create(self, resource: Resource) -> None:
        """Adds a resource. Raises ValueError if its name is taken, and ApiError if the cluster refuses it."""
        if self.get(resource.kind, resource.name) is not None:
            raise ValueError(f"{resource.kind} {resource.name} exists already")
        self.apply(resource)

    def update(self, resource: Resource) -> None:
        """Replaces a resource. Raises ValueError if it does not exist, and ApiError if the cluster refuses it."""
        if self.get(resource.kind, resource.name) is None:
            raise ValueError(f"{resource.kind} {resource.name} not found")
        self.apply(resource)

    def apply(self, resource: Resource) -> None:
        """Creates or replaces a resource."""
        metadata = {**resource.metadata, "name": resource.name}
        self._cluster._apply({"kind": resource.kind, "metadata": metadata, "spec": resource.spec})

    def get(self, kind: str, name: str) -> Optional[Resource]:
        """Returns a resource, or None."""
        return next((resource for resource in self.list(kind) if resource.name == name), None)

    def list(self, kind: str) -> List[Resource]:
        """Returns all resources of a kind, in order of creation."""
        return [read(document) for document in self.documents(kind)]

    def documents(self, kind: str) -> List[Dict[str, Any]]:
        """Returns the documents of a kind, each with the ``status`` that the cluster reports."""
        if kind not in KINDS:
            raise ValueError(f"unknown kind {kind!r}: use Container, ReplicaSet or Service")
        return self._cluster._request("GET", f"/k4s/{kind}")["items"]

    def delete(self, kind: str, name: str) -> bool:
        """Deletes a resource and stops its workers. Returns whether it existed."""
        if self.get(kind, name) is None:
            return False
        self._cluster._request("DELETE", f"/k4s/{kind}/{name}")
        return True
