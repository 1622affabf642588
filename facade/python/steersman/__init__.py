"""Python functions as supervised processes of a Steersman cluster, with messages by name."""

from .api import KubernetesAPI
from .cluster import KubernetesCluster
from .resources import Container, ReplicaSet, Resource, Service

__all__ = ["Container", "KubernetesAPI", "KubernetesCluster", "ReplicaSet", "Resource", "Service"]
