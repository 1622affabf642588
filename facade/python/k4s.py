"""The module name that the k4s documentation uses."""

from steersman import Container, KubernetesAPI, KubernetesCluster, ReplicaSet, Resource, Service

__all__ = ["Container", "KubernetesAPI", "KubernetesCluster", "ReplicaSet", "Resource", "Service"]
