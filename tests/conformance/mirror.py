"""Runs the mirror, `steer why` and the library against a real Kubernetes: see `cargo xtask suite kubernetes`."""

import argparse
import http.client
import json
import os
import re
import ssl
import statistics
import subprocess
import sys
import time
from base64 import b64decode, b64encode
from contextlib import ExitStack
from pathlib import Path

import verdicts
from cluster import prepare, stop, wait
from control_plane import ControlPlane, Json

SECRET = "open-sesame-4711"
SHOP = "/api/v1/namespaces/shop"
WEB = "/apis/apps/v1/namespaces/shop/deployments"


class User:
    """Somebody with a kubeconfig, who runs `steer`."""

    def __init__(self, plane: ControlPlane, steer: Path, kubeconfig: Path) -> None:
        self.plane, self.steer, self.kubeconfig = plane, steer, kubeconfig
        self.log = kubeconfig.with_suffix(".log")
        self.environment = {**os.environ, "KUBECONFIG": str(kubeconfig), "XDG_STATE_HOME": str(plane.directory)}

    def run(self, line: str) -> str:
        """Returns standard output and standard error of a command."""
        result = subprocess.run([self.steer, *line.split()], env=self.environment, capture_output=True, check=False)
        return (result.stdout + result.stderr).decode()

    def sees(self, line: str, text: str) -> None:
        try:
            wait(lambda: text in self.run(line), f"steer {line} does not print {text!r}")
        except TimeoutError:
            print(self.run(line))
            raise

    def start(self, *words: str) -> subprocess.Popen[bytes]:
        """Starts a command that serves a mirror."""
        with self.log.open("wb") as log:
            process = subprocess.Popen([self.steer, *words], env=self.environment, stdout=log, stderr=log)
        self.plane.stack.callback(stop, process)
        wait(lambda: "dashboard: " in self.log.read_text() or process.poll() is not None, f"no mirror: see {self.log}")
        assert process.poll() is None, self.log.read_text()
        self.own = Path(re.findall(r"kubeconfig: (.*)", self.log.read_text())[0])
        return process

    def connect(self) -> http.client.HTTPSConnection:
        """Returns a connection to the API of the mirror."""
        config = json.loads(
            subprocess.check_output(["kubectl", f"--kubeconfig={self.own}", "config", "view", "--raw", "-ojson"])
        )
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        trust = ssl.create_default_context(cadata=b64decode(cluster["certificate-authority-data"]).decode())
        identity = self.plane.directory / "identity.pem"
        identity.write_bytes(b64decode(user["client-certificate-data"]) + b64decode(user["client-key-data"]))
        trust.load_cert_chain(identity)
        return http.client.HTTPSConnection(cluster["server"].removeprefix("https://"), context=trust)


def template(cpu: str) -> Json:
    container = {"name": "main", "image": "web", "resources": {"requests": {"cpu": cpu}}}
    return {"metadata": {"labels": {"app": "shop"}}, "spec": {"containers": [container]}}


def check_recording(plane: ControlPlane, user: User) -> None:
    spec: Json = {"selector": {"matchLabels": {"app": "shop"}}, "template": template("1m")}
    plane.request("POST", WEB, {"metadata": {"name": "web"}, "spec": spec})
    secret = {"metadata": {"name": "key", "annotations": {"copy": SECRET}}, "stringData": {"password": SECRET}}
    plane.request("POST", f"{SHOP}/secrets", secret)
    user.sees("history deploy/web -n shop", "keeps no history: run `steer mirror`")
    mirror = user.start("dashboard")
    user.sees("dashboard", "/#/sign-in/")
    before = json.loads(user.run("history deploy/web -n shop -o json"))["since"]["resourceVersion"]
    plane.request("PATCH", f"{WEB}/web", {"spec": {"template": template("900")}})
    user.sees("why deploy/web -n shop", 'was changed from "1m" to "900" by alice')
    user.sees("why", "fits on no node")
    user.sees("history deploy/web -n shop", "1m -> 900")
    user.sees(f"diff --at {before}", "~ deployments.apps/web in shop")
    user.sees(f"get deploy web -n shop -o yaml --at {before}", "cpu: 1m")
    user.sees("get pods -n shop --at 0s", "Pending")
    user.sees(f"delete deploy/web -n shop --kubeconfig {user.own}", "read-only mirror")

    # A definition that is new, with a version other than the stored one.
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [
        {"name": name, "served": True, "storage": name == "v1beta1", "schema": schema} for name in ("v1", "v1beta1")
    ]
    spec = {
        "group": "example.com",
        "names": {"kind": "Cake", "plural": "cakes"},
        "scope": "Cluster",
        "versions": versions,
    }
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    plane.request("POST", definitions, {"metadata": {"name": "cakes.example.com"}, "spec": spec})
    user.sees("get cakes", "No resources")
    cake = {"apiVersion": "example.com/v1", "kind": "Cake", "metadata": {"name": "plum"}}
    plane.request("POST", "/apis/example.com/v1/cakes", cake)
    user.sees("get cakes --at 0s", "plum")

    # The restart ends all watches, and their revisions expire.
    plane.server.kill()
    user.sees("get pods -n shop --at 0s", "Warning: showing the state as of")
    user.sees("why", "fits on no node")
    plane.server = plane.start_server()
    plane.request("DELETE", f"{WEB}/web")
    user.sees("history deploy/web -n shop", "deleted")
    stop(mirror)
    mirror = user.start("mirror")
    user.sees("history deploy/web -n shop", "1m -> 900")
    user.sees("get secret key -n shop -o yaml --at 0s", 'password: ""')
    stop(mirror)
    for file in user.own.parent.iterdir():
        assert all(text not in file.read_bytes() for text in (SECRET.encode(), b64encode(SECRET.encode()))), file
    verbs = {
        json.loads(line)["verb"]
        for line in (plane.directory / "audit.log").read_text().splitlines()
        if line.endswith("}")
    }
    assert verbs == {"get", "list", "watch"}, verbs


def check_guest(plane: ControlPlane, steer: Path) -> None:
    """A user of one namespace, whose plugin prints a token that is revoked meanwhile."""

    def issue() -> None:
        plane.request("POST", f"{SHOP}/serviceaccounts", {"metadata": {"name": "guest"}})
        token = plane.request("POST", f"{SHOP}/serviceaccounts/guest/token", {"spec": {}})["status"]["token"]
        plane.write("credential.json", {"apiVersion": version, "kind": "ExecCredential", "status": {"token": token}})

    version = "client.authentication.k8s.io/v1"
    issue()
    binding = {
        "roleRef": {"kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "ServiceAccount", "name": "guest"}],
    }
    plane.request(
        "POST",
        "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings",
        {"metadata": {"name": "guest"}} | binding,
    )
    plugin = {"apiVersion": version, "command": "cat", "args": [str(plane.directory / "credential.json")]}
    guest = User(plane, steer, plane.kubeconfig("guest", {"exec": plugin | {"interactiveMode": "Never"}}, "shop"))
    guest.sees("get configmaps", "kube-root-ca.crt")
    mirror = guest.start("mirror")
    assert re.search("only the namespaces shop\n(.|\n)*you may not list them: .*nodes.*secrets", guest.log.read_text())
    guest.sees("get secrets --at 0s", "secrets are not mirrored: you may not list them")
    plane.request("DELETE", f"{SHOP}/serviceaccounts/guest")
    issue()
    # Open watches outlast a revocation.
    plane.server.kill()
    plane.server.wait()
    plane.server = plane.start_server()
    plane.request("POST", f"{SHOP}/configmaps", {"metadata": {"name": "afterwards"}})
    guest.sees("get configmaps --at 0s", "afterwards")
    stop(mirror)


def check_verdicts(plane: ControlPlane, user: User, seed: int) -> None:
    expected = verdicts.schedule(plane, seed)
    mirror = user.start("mirror")
    connection = user.connect()

    def explain(pod: str) -> Json:
        connection.request("GET", f"/api/v1/namespaces/{pod}/explain")
        return dict(json.load(connection.getresponse()))

    verdicts.compare(expected, explain)
    stop(mirror)


def measure(plane: ControlPlane, user: User, pods: int) -> None:
    """Prints the time of `steer why` for the whole cluster, without and with a mirror."""

    def seconds() -> float:
        start = time.monotonic()
        assert "fits on no node" in user.run("why")
        return time.monotonic() - start

    def megabytes() -> int:
        return sum(file.stat().st_size for file in user.own.parent.iterdir()) // 10**6

    stop(plane.controllers)
    more = range(pods - len(plane.request("GET", "/api/v1/pods")["items"]))
    pod = template("1m")["spec"]
    plane.create(
        f"{SHOP}/pods",
        ({"metadata": {"name": f"p{i}"}, "spec": pod | {"nodeName": f"n{i % verdicts.NODES}"}} for i in more),
    )
    direct = seconds()
    start = time.monotonic()
    mirror = user.start("mirror")
    listed = time.monotonic() - start
    first, *later = (seconds() for _ in range(6))
    memory = int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{mirror.pid}/status").read_text())[0]) // 1000
    print(f"{pods} pods: listed in {listed:.1f} s, with {memory} MB of memory and {megabytes()} MB on disk")
    print(f"why: {first:.2f} s, then {statistics.median(later):.2f} s; without the mirror {direct:.2f} s")
    stop(mirror)
    user.start("mirror", "--history-size=16Mi")
    for turn in range(3):
        for index in more:
            plane.request("PATCH", f"{SHOP}/pods/p{index}", {"metadata": {"labels": {"turn": str(turn)}}})
        print(f"{(turn + 1) * len(more)} changes with --history-size=16Mi: {megabytes()} MB on disk")


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask suite kubernetes", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the generated nodes and pods")
    parser.add_argument("--pods", type=int, default=0, metavar="N", help="also measure `steer why` with so many pods")
    parser.add_argument("--steer", type=Path, required=True, help="another binary, such as that of a package")
    # Set by xtask: the directory for results, and the tests of the library.
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--library", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if subprocess.check_output(["ip", "address", "show", "up"]):
        os.execvp("unshare", ["unshare", "--net", sys.executable, "-u", *sys.argv])
    prepare(options.output)
    with ExitStack() as stack:
        plane = ControlPlane(stack, options.output.resolve())
        user = User(plane, options.steer, plane.kubeconfig("mirror", {"token": "mirror"}))
        verdicts.create_nodes(plane, options.seed)
        plane.create_namespace("shop")
        scheduler = plane.start_scheduler()
        if options.library:
            subprocess.check_call(
                [options.library, "existing::"], env={**os.environ, "STEERSMAN_EXISTING": str(plane.admin)}
            )
        check_recording(plane, user)
        print("the mirror records, outlasts restarts, keeps no secret and only reads")
        check_guest(plane, options.steer)
        print("it works with one namespace, and renews a token")
        stop(scheduler)
        check_verdicts(plane, user, options.seed)
        if options.pods:
            measure(plane, user, options.pods)


if __name__ == "__main__":
    main()
