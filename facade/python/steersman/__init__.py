"""Python functions as supervised processes of a Steersman cluster, with messages by name."""

from .api import KubernetesAPI
from .client import ApiError
from .cluster import KubernetesCluster
from .controller import Controller
from .resources import Container, ReplicaSet, Resource, Service
from .store import ResourceStore

__all__ = [
    "ApiError",
    "Container",
    "Controller",
    "KubernetesAPI",
    "KubernetesCluster",
    "ReplicaSet",
    "Resource",
    "ResourceStore",
    "Service",
]
