"""The cluster interface for scripts."""

import atexit
import os
import secrets
import shutil
import sys
import tempfile
from typing import Any, Dict, List, Optional

import yaml

from .api import KubernetesAPI
from .client import NOTHING, ApiError, Client
from .controller import ContainerController, Controller, ReplicaSetController, ServiceController
from .resources import KINDS, WORKER, Resource
from .server import Server
from .store import ResourceStore
from .terminal import TERMINAL, Terminal
from .values import KEY_FILE, Values

#: If set to 1, scripts use the cluster of ``$KUBECONFIG`` instead of a private one.
SHARED = "STEERSMAN_SHARED"


class KubernetesCluster:
    """Runs Python functions as workers that are addressed by name.

    By default ``start`` runs a private cluster. With ``kubeconfig``, a path or True for ``$KUBECONFIG``, it uses an
    existing one.
    """

    def __init__(self, kubeconfig: Any = None):
        if kubeconfig is None:
            kubeconfig = os.environ.get(SHARED) == "1"
        self._kubeconfig = os.environ.get("KUBECONFIG") if kubeconfig is True else kubeconfig or None
        if kubeconfig is True and not self._kubeconfig:
            raise ValueError("$KUBECONFIG is not set")
        self.api: Optional[KubernetesAPI] = None
        self.store = ResourceStore(self)
        self.controllers: Dict[str, Controller] = {
            "Container": ContainerController(self.store),
            "ReplicaSet": ReplicaSetController(self.store),
            "Service": ServiceController(self.store),
        }
        self._client: Optional[Client] = None
        self._server: Optional[Server] = None
        self._terminal: Optional[Terminal] = None
        self._directory = ""
        self._applied: List[tuple] = []

    def start(self) -> None:
        """Starts the cluster, and sets ``api``."""
        if self._client is not None:
            return
        self._directory = tempfile.mkdtemp(prefix="k4s-")
        atexit.register(self._end)
        key = secrets.token_bytes(32)
        with open(self._key_file, "wb") as file:
            file.write(key)
        self._terminal = Terminal(self._directory)
        if not self._kubeconfig:
            self._server = Server(self._directory)
        kubeconfig = self._server.kubeconfig if self._server else self._kubeconfig
        assert kubeconfig
        self._client = Client(kubeconfig)
        self.api = KubernetesAPI(self._client, Values(key))
        print("Cluster started", flush=True)

    def stop(self) -> None:
        """Stops all workers of this script, and its private cluster."""
        if self._client is None:
            return
        self._end()
        print("Cluster stopped", flush=True)

    def apply_yaml(self, yaml_content: str) -> None:
        """Creates or replaces the resource of each document."""
        for document in yaml.safe_load_all(yaml_content):
            if document is None:
                continue
            kind, metadata = document.get("kind"), document.get("metadata") or {}
            name = metadata.get("name")
            if not kind or not name:
                print(f"Skipped a document without a {'name' if kind else 'kind'}", flush=True)
                continue
            if kind not in KINDS:
                print(f"Skipped {kind} {name}: use Container, ReplicaSet or Service", flush=True)
                continue
            try:
                change = self._apply(document)
            except ApiError as error:
                print(f"Refused {kind} {name}: {error}", flush=True)
                continue
            print(f"{'Created' if change == 'created' else 'Updated'} {kind}: {name}", flush=True)

    def get_resource(self, kind: str, name: str) -> Optional[Resource]:
        """Returns a resource, or None."""
        return self.store.get(kind, name) if kind in KINDS else None

    def list_resources(self, kind: str) -> List[Resource]:
        """Returns all resources of a kind, in order of creation."""
        return self.store.list(kind) if kind in KINDS else []

    def delete_resource(self, kind: str, name: str) -> None:
        """Deletes a resource and stops its workers."""
        if kind in KINDS and self.store.delete(kind, name):
            print(f"Deleted {kind}: {name}", flush=True)
        else:
            print(f"{kind} {name} not found", flush=True)

    @property
    def _key_file(self) -> str:
        return os.path.join(self._directory, "key")

    def _started_client(self) -> Client:
        if self._client is None:
            raise RuntimeError("the cluster is not started: call start() first")
        return self._client

    def _request(self, method: str, path: str, body: Any = NOTHING) -> Any:
        client = self._started_client()
        return client.request(method, path, body, namespace=client.namespace)

    def _apply(self, document: Dict[str, Any]) -> str:
        """Applies a document, and returns the change that the cluster reports."""
        client = self._started_client()
        response = client.request("POST", "/k4s/apply", self._with_program(document), namespace=client.namespace)
        self._applied.append((document["kind"], document["metadata"]["name"]))
        return response["items"][0]["change"]

    def _with_program(self, document: Dict[str, Any]) -> Dict[str, Any]:
        """Sets the Python command for the function of a container, unless the document has a command."""
        spec = document.get("spec") or {}
        if document["kind"] != "Container" or "command" in spec or not (spec.get("module") and spec.get("function")):
            return document
        script = getattr(sys.modules["__main__"], "__file__", None)
        own = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
        # Workers import modules from the same paths as the script.
        path = [os.path.abspath(entry) for entry in sys.path if not entry.endswith(".zip")]
        assert self._terminal
        environment = {
            "PATH": os.environ.get("PATH", ""),
            "PYTHONPATH": os.pathsep.join(dict.fromkeys([*path, own])),
            "PYTHONUNBUFFERED": "1",
            KEY_FILE: self._key_file,
            TERMINAL: self._terminal.path,
            "STEERSMAN_SCRIPT": os.path.abspath(script) if script else "",
        }
        command = [sys.executable, "-m", WORKER, str(spec["module"]), str(spec["function"])]
        return {**document, "spec": {**spec, "command": command, "env": environment}}

    def _end(self) -> None:
        atexit.unregister(self._end)
        client, self._client = self._client, None
        if self.api is not None:
            self.api.close()
        if self._server is not None:
            self._server.stop()
        elif client is not None:
            for kind, name in reversed(list(dict.fromkeys(self._applied))):
                try:
                    client.request("DELETE", f"/k4s/{kind}/{name}", namespace=client.namespace)
                except (ApiError, OSError):
                    # The resource or the cluster no longer exists.
                    pass
        if client is not None:
            client.close()
        if self._terminal is not None:
            self._terminal.close()
        shutil.rmtree(self._directory, ignore_errors=True)
