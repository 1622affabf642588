"""Checks that kube-state-metrics reports the same pods and nodes as the API, and follows changes."""

import re

from addon_objects import attempt, read
from applications import NODES, eventually, expect, kubectl, ready_pods
from cluster import Cluster

# The metrics that are compared with the API, and the labels that identify their samples.
COMPARED = {
    "kube_node_info": ("node", "kubelet_version", "internal_ip"),
    "kube_node_spec_unschedulable": ("node",),
    "kube_node_status_condition": ("node", "condition", "status"),
    "kube_pod_container_status_restarts_total": ("pod", "container"),
    "kube_pod_info": ("pod", "uid", "node", "pod_ip"),
    "kube_pod_status_phase": ("pod", "phase"),
}

# A metric's name, followed by the values of its labels in `COMPARED`.
Series = tuple[str, ...]


class StateMetrics:
    SUMMARY = "reports pods and nodes, and follows changes"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def check(self) -> None:
        self.expect_changes()
        # A collector keeps retrying in the background if the API does not serve its kind.
        requests = re.findall(r"^kube_state_metrics_(?:list|watch)_total\{(.*)\}", self.scrape("telemetry"), re.M)
        expect("requests were counted", bool(requests), True)
        expect("failed requests", [labels for labels in requests if 'result="success"' not in labels], [])

    def check_after(self, restart: str) -> None:
        self.expect_changes()

    def expect_changes(self) -> None:
        """Adds a pod and cordons a node, and then undoes both changes."""
        ready_pods(self.cluster, "state-metrics", 1)
        for replicas, command in ((3, "cordon"), (2, "uncordon")):
            kubectl(self.cluster, "scale", "deployment/idle", f"--replicas={replicas}")
            kubectl(self.cluster, command, "first")
            ready_pods(self.cluster, "idle", replicas)
            eventually(f"differences between the metrics and the API after `{command}`", self.differences, {})
            cordoned = {node for node in NODES if ("kube_node_spec_unschedulable", node) in self.reported()}
            expect("cordoned nodes", cordoned, {"first"} if command == "cordon" else set())

    def scrape(self, port: str) -> str:
        path = f"/api/v1/namespaces/default/services/state-metrics:{port}/proxy/metrics"
        return attempt(self.cluster.first, "kubectl", "get", f"--raw={path}")

    def differences(self) -> dict[Series, str]:
        reported = self.reported()
        actual = self.node_samples() | self.pod_samples()
        return {
            series: f"{reported.get(series, 0)} instead of {actual.get(series, 0)}"
            for series in reported | actual
            if reported.get(series, 0) != actual.get(series, 0)
        }

    def reported(self) -> dict[Series, float]:
        """Returns the samples that are not zero."""
        samples = {}
        for name, text, value in re.findall(r"^(\w+)\{(.*)\} (\S+)$", self.scrape("metrics"), re.M):
            if name in COMPARED and float(value) != 0:
                labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
                samples[name, *(labels[label] for label in COMPARED[name])] = float(value)
        return samples

    def node_samples(self) -> dict[Series, float]:
        samples: dict[Series, float] = {}
        for node in read(self.cluster, "nodes")["items"]:
            name = node["metadata"]["name"]
            status = node["status"]
            address = next(one["address"] for one in status["addresses"] if one["type"] == "InternalIP")
            samples["kube_node_info", name, status["nodeInfo"]["kubeletVersion"], address] = 1
            samples["kube_node_spec_unschedulable", name] = node["spec"].get("unschedulable", False)
            for condition in status["conditions"]:
                samples["kube_node_status_condition", name, condition["type"], condition["status"].lower()] = 1
        return samples

    def pod_samples(self) -> dict[Series, float]:
        samples: dict[Series, float] = {}
        for pod in read(self.cluster, "pods", "--all-namespaces")["items"]:
            name = pod["metadata"]["name"]
            status = pod["status"]
            node = pod["spec"].get("nodeName", "")
            samples["kube_pod_info", name, pod["metadata"]["uid"], node, status.get("podIP", "")] = 1
            samples["kube_pod_status_phase", name, status["phase"]] = 1
            for container in status.get("containerStatuses", []):
                samples["kube_pod_container_status_restarts_total", name, container["name"]] = container["restartCount"]
        return samples
