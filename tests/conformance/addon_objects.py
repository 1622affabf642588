"""Functions that the add-on checks use to read and create objects."""

import json
import subprocess
from typing import Any

from applications import kubectl
from cluster import Cluster, Host, Word

Manifest = dict[str, Any]


def read(cluster: Cluster, *words: str) -> Any:
    """Returns the result of `kubectl get`, or an empty dictionary if the object does not exist."""
    return json.loads(kubectl(cluster, "get", *words, "--ignore-not-found", "--output=json") or "{}")


def attempt(host: Host, *words: Word) -> str:
    """Runs a command that may fail for a while, and returns its output and error messages."""
    result = subprocess.run(host.command(*words), env=host.environment, capture_output=True, text=True, check=False)
    return (result.stdout + result.stderr).strip()


def manifest(version: str, kind: str, name: str, **fields: object) -> Manifest:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def apply(cluster: Cluster, *manifests: Manifest) -> None:
    file = cluster.directory.resolve() / "applied.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": manifests}))
    kubectl(cluster, "apply", f"--filename={file}")


def definition(group: str, kind: str, *versions: str, scope: str = "Namespaced") -> Manifest:
    """Returns a CustomResourceDefinition that accepts any fields, and stores the last version."""
    singular = kind.lower()
    plural = singular.removesuffix("y") + {"s": "es", "y": "ies"}.get(singular[-1], "s")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    common = {"served": True, "schema": schema, "subresources": {"status": {}}}
    spec = {
        "group": group,
        "names": {"kind": kind, "plural": plural},
        "scope": scope,
        "versions": [{"name": version, "storage": version == versions[-1], **common} for version in versions],
    }
    return manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}", spec=spec)


def define(cluster: Cluster, *definitions: Manifest) -> None:
    """Creates CustomResourceDefinitions, and waits until their kinds are served."""
    apply(cluster, *definitions)
    kubectl(cluster, "wait", "customresourcedefinitions", "--all", "--for=condition=Established")
