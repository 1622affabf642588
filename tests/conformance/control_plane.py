"""Kubernetes' control plane, in the network namespace of this process."""

import http.client
import json
import ssl
import subprocess
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cluster import Word, stop, wait

ADDRESS = "192.0.2.10"
Json = dict[str, Any]


class ControlPlane:
    """The tokens `admin` and `mirror` may do everything. The audit log has the requests of the second."""

    def __init__(self, stack: ExitStack, directory: Path, *, has_kubelets: bool = False) -> None:
        self.stack = stack
        self.directory = directory
        self.connections = threading.local()
        subprocess.check_call(["ip", "link", "set", "lo", "up"])
        subprocess.check_call(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
        subprocess.check_call(["openssl", "genrsa", "-out", directory / "accounts.key"], stderr=subprocess.DEVNULL)
        (directory / "tokens.csv").write_text("admin,admin,1,system:masters\nmirror,mirror,2,system:masters\n")
        rules = [{"level": "Metadata", "users": ["mirror"]}, {"level": "None"}]
        self.write("audit.json", {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules})
        self.start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        self.server = self.start_server()
        self.admin = self.kubeconfig("admin", {"token": "admin"})
        # A node without a kubelet sends no heartbeats, and would lose its pods.
        controllers = "*" if has_kubelets else "*,-node-lifecycle-controller"
        self.controllers = self.start(
            "kube-controller-manager",
            *(f"--kubeconfig={self.admin}", "--leader-elect=false", f"--controllers={controllers}"),
            *("--service-account-private-key-file=accounts.key", "--kube-api-qps=500"),
        )

    def write(self, name: str, content: Json) -> Path:
        (self.directory / name).write_text(json.dumps(content))
        return self.directory / name

    def start(self, program: Word, *words: Word) -> subprocess.Popen[bytes]:
        with (self.directory / f"{Path(program).name}.log").open("ab") as log:
            command = ["setpriv", "--pdeathsig=TERM", program, *words]
            process = subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.stack.callback(stop, process)
        return process

    def start_server(self) -> subprocess.Popen[bytes]:
        server = self.start(
            "kube-apiserver",
            *("--etcd-servers=http://127.0.0.1:2379", "--cert-dir=certs", f"--advertise-address={ADDRESS}"),
            *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
            *("--service-account-issuer=https://kubernetes", "--service-cluster-ip-range=10.96.0.0/16"),
            *("--token-auth-file=tokens.csv", "--authorization-mode=RBAC"),
            *("--disable-admission-plugins=TaintNodesByCondition", "--audit-policy-file=audit.json"),
            *("--audit-log-path=audit.log", "--kubelet-preferred-address-types=InternalIP"),
        )
        self.stack.callback(server.kill)
        probe = [
            "curl",
            "-skf",
            "-o",
            "/dev/null",
            "-H",
            "Authorization: Bearer admin",
            f"https://{ADDRESS}:6443/readyz",
        ]
        wait(lambda: subprocess.call(probe) == 0, "kube-apiserver does not start")
        self.disconnect()
        return server

    def start_scheduler(self, **settings: Any) -> subprocess.Popen[bytes]:
        config = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "leaderElection": {"leaderElect": False},
            "clientConnection": {"kubeconfig": str(self.admin), "qps": 500, "burst": 500},
        }
        return self.start("kube-scheduler", f"--config={self.write('scheduler.json', config | settings)}")

    def kubeconfig(self, name: str, user: Json, namespace: str = "default") -> Path:
        cluster = {"server": f"https://{ADDRESS}:6443", "certificate-authority": "certs/apiserver.crt"}
        context = {"cluster": "kubernetes", "user": name, "namespace": namespace}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": name,
            "clusters": [{"name": "kubernetes", "cluster": cluster}],
            "users": [{"name": name, "user": user}],
            "contexts": [{"name": name, "context": context}],
        }
        return self.write(f"{name}.kubeconfig", config)

    def send(self, method: str, path: str, body: Json | None = None) -> http.client.HTTPResponse:
        """Returns the response, which the caller must read before its next request."""
        if not hasattr(self.connections, "own"):
            trust = ssl.create_default_context(cafile=self.directory / "certs/apiserver.crt")
            self.connections.own = http.client.HTTPSConnection(ADDRESS, 6443, context=trust)
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer admin", "Content-Type": media, "User-Agent": "alice"}
        self.connections.own.request(method, path, body and json.dumps(body), headers)
        response: http.client.HTTPResponse = self.connections.own.getresponse()
        return response

    def disconnect(self) -> None:
        """Makes the next request connect again. The server closes a connection that is idle for 90 seconds."""
        self.connections = threading.local()

    def request(self, method: str, path: str, body: Json | None = None) -> Json:
        response = self.send(method, path, body)
        result: Json = json.load(response)
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {result['message']}")
        return result

    def create(self, path: str, objects: Iterable[Json]) -> None:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda body: self.request("POST", path, body), objects))

    def create_namespace(self, name: str, **labels: str) -> None:
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        wait(lambda: self.request("GET", f"/api/v1/namespaces/{name}/serviceaccounts")["items"], "no service account")
