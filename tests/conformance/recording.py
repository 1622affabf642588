"""Saves what Kubernetes shows of a namespace: a `List` of objects, with the added fields `time` and `logs`."""

import json
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path

from control_plane import ControlPlane, Json

RESOURCES = {
    "/api/v1": ("configmaps", "secrets", "serviceaccounts", "persistentvolumeclaims", "services", "pods", "events"),
    "/apis/apps/v1": ("deployments", "replicasets", "statefulsets", "controllerrevisions"),
    "/apis/batch/v1": ("jobs",),
    "/apis/discovery.k8s.io/v1": ("endpointslices",),
}
# As many as a diagnosis reads.
LOG_LINES = 200


def items(plane: ControlPlane, path: str) -> list[Json]:
    """Returns the objects of a list, each with its kind."""
    page = plane.request("GET", path)
    return [{"apiVersion": page["apiVersion"], "kind": page["kind"].removesuffix("List")} | it for it in page["items"]]


def compact(item: Json) -> Json:
    """Removes the bookkeeping of the server, and what identifies this machine."""
    for field in ("managedFields", "resourceVersion"):
        item["metadata"].pop(field, None)
    if item["metadata"]["name"] == "kube-root-ca.crt":
        del item["metadata"]["annotations"]
    if item["kind"] == "Event":
        del item["metadata"]["uid"]
        item["involvedObject"].pop("resourceVersion", None)
    if item["kind"] == "Node":
        info = item["status"]["nodeInfo"]
        for field in ("machineID", "systemUUID", "bootID", "kernelVersion", "osImage"):
            del info[field]
    return {field: value for field, value in item.items() if value not in (None, "")}


def logs_of(plane: ControlPlane, pod: Json) -> list[Json]:
    """Returns the current and the previous log of each container, as far as the kubelet serves them."""
    name = pod["metadata"]["name"]
    path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{name}/log?tailLines={LOG_LINES}"
    logs = []
    for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
        for previous in (False, True):
            response = plane.send("GET", f"{path}&container={container['name']}&previous={json.dumps(previous)}")
            text = response.read().decode()
            if response.status == HTTPStatus.OK:
                logs.append({"pod": name, "container": container["name"], "previous": previous, "text": text})
    return logs


def one_per_line(values: list[Json]) -> str:
    return "[\n" + ",\n".join(json.dumps(value, separators=(",", ":")) for value in values) + "\n]"


def record(plane: ControlPlane, namespace: str, own_node: str | None, file: Path) -> None:
    """Records a namespace and the nodes of its pods. The node of the case itself comes with its Events."""
    plane.disconnect()
    objects = [plane.request("GET", f"/api/v1/namespaces/{namespace}")]
    for group, resources in RESOURCES.items():
        for resource in resources:
            objects += items(plane, f"{group}/namespaces/{namespace}/{resource}")
    pods = [item for item in objects if item["kind"] == "Pod"]
    nodes = {own_node, *(pod["spec"].get("nodeName") for pod in pods)}
    objects += [node for node in items(plane, "/api/v1/nodes") if node["metadata"]["name"] in nodes]
    if own_node:
        objects += items(plane, f"/api/v1/events?fieldSelector=involvedObject.kind=Node,involvedObject.name={own_node}")
    time = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    logs = one_per_line([log for pod in pods for log in logs_of(plane, pod)])
    listed = one_per_line([compact(item) for item in objects])
    file.parent.mkdir(exist_ok=True)
    file.write_text(f'{{"apiVersion":"v1","kind":"List","time":"{time}","items":{listed},"logs":{logs}}}\n')
