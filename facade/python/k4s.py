"""The module name that the k4s documentation uses."""

from steersman import (
    ApiError,
    Container,
    ContainerController,
    Controller,
    KubernetesAPI,
    KubernetesCluster,
    ReplicaSet,
    ReplicaSetController,
    Resource,
    ResourceStore,
    Service,
    ServiceController,
)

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
