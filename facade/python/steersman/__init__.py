"""Python functions as supervised processes of a Steersman cluster, with messages by name."""

from .api import KubernetesAPI
from .client import ApiError
from .cluster import KubernetesCluster
from .controller import ContainerController, Controller, ReplicaSetController, ServiceController
from .resources import Container, ReplicaSet, Resource, Service
from .store import ResourceStore

__all__ = [
    "ApiError",
    "Container",
    "ContainerController",
    "Controller",
    "KubernetesAPI",
    "KubernetesCluster",
    "ReplicaSet",
    "ReplicaSetController",
    "Resource",
    "ResourceStore",
    "Service",
    "ServiceController",
]
