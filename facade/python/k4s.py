"""The module name that the k4s documentation uses."""

from steersman import (
    ApiError,
    Container,
    Controller,
    KubernetesAPI,
    KubernetesCluster,
    ReplicaSet,
    Resource,
    ResourceStore,
    Service,
)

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
