"""Runs real cluster add-ons on two hosts with the routed network: see `cargo xtask suite addons`."""

import argparse
import json
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import images
from addon_cloudnative_pg import POSTGRES_IMAGE, CloudNativePg, operator_files, postgres_files
from addon_metallb import MetalLb
from addon_objects import Manifest, attempt, manifest, read
from addon_state_metrics import StateMetrics
from applications import MANIFESTS, NODES, eventually, expect, kubectl, ready_pods, spread_pods
from cluster import ADDRESSES, REGISTRY, Cluster, prepare
from enclosure import enclose
from oci import Entry, Registry, layer

# A crash leaves the containers running, and a shutdown stops them.
RESTARTS = {"crash": signal.SIGKILL, "shutdown": signal.SIGTERM}
DEVICE = "example.com/stick"


def write_images(root: Path, directory: Path, addons: list[str]) -> None:
    """Writes the images for some add-ons. `root` has Debian's packages, and `PATH` has the add-ons."""
    contents: dict[str, Callable[[], dict[str, dict[str, Entry]]]] = {
        "argocd": lambda: {
            "argocd:test": images.static_programs("argocd") | images.programs(root, "usr/bin/git"),
            "redis:test": images.programs(root, "usr/bin/redis-server=usr/bin/redis-check-rdb"),
        },
        "cloudnative-pg": lambda: {"cloudnative-pg:test": operator_files(), POSTGRES_IMAGE: postgres_files(root)},
        "devices": lambda: {"device-plugin:test": images.static_programs("generic-device-plugin")},
        "metallb": lambda: {"metallb:test": images.static_programs("controller", "speaker")},
        "state-metrics": lambda: {"state-metrics:test": images.static_programs("kube-state-metrics")},
    }
    base = images.base_layer(root)
    Registry(directory).add("busybox:test", [base])
    for addon in addons:
        for name, files in contents[addon]().items():
            Registry(directory).add(name, [base, layer(files, compressed=False)])


def expect_no_findings(cluster: Cluster, steer: Path) -> None:
    def findings() -> str:
        output = attempt(cluster.first, steer, "why", "--all-namespaces")
        return "" if output.startswith("No problems found") else output

    eventually("findings of `steer why`", findings, "")


def expect_valid_openapi(cluster: Cluster) -> None:
    """Checks that apimachinery can parse `/openapi/v2`, and finds Deployments and every custom kind in it."""
    kinds = ["Deployment.v1.apps"]
    for item in read(cluster, "customresourcedefinitions").get("items", []):
        spec = item["spec"]
        kinds += (f"{spec['names']['kind']}.{version['name']}.{spec['group']}" for version in spec["versions"])
    # The program is built from `informer/openapi`, and prints nothing unless it fails.
    eventually("OpenAPI errors", lambda: attempt(cluster.first, "openapi", cluster.kubeconfig, *kinds), "")


class GitServer:
    """A repository that `git daemon` serves on the first host."""

    URL = f"git://{ADDRESSES[0]}/shop"

    def __init__(self, cluster: Cluster) -> None:
        self.host = cluster.first
        served = self.host.directory.resolve() / "git"
        self.directory = served / "shop"
        self.directory.mkdir(parents=True)
        self.git("init", "--quiet", "--initial-branch=main")
        daemon = ("git", "daemon", "--verbose", "--export-all", f"--listen={ADDRESSES[0]}", f"--base-path={served}")
        self.host.start_until("Ready to rumble", "git", *daemon)

    def git(self, *words: str) -> str:
        author = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
        return self.host.run("git", "-C", self.directory, *author, *words).strip()

    def commit(self, *manifests: Manifest) -> str:
        """Replaces the repository's manifests, and returns the new revision."""
        (self.directory / "shop.yaml").write_text("\n---\n".join(json.dumps(one) for one in manifests))
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=Update the shop")
        return self.git("rev-parse", "HEAD")


def settings(name: str, value: str) -> Manifest:
    return manifest("v1", "ConfigMap", name, data={"value": value})


def shop(*, port: int = 80) -> list[Manifest]:
    """Returns a web server and its Service. The pods only become ready if `port` is 80."""
    labels = {"app": "shop"}
    container = {
        "name": "web",
        "image": f"{REGISTRY}/busybox:test",
        "command": ["httpd", "-f", "-p", str(port)],
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
    }
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 1}}
    deployment = {"replicas": 2, "progressDeadlineSeconds": 20, "selector": {"matchLabels": labels}, "template": pod}
    return [
        manifest("apps/v1", "Deployment", "shop", spec=deployment),
        manifest("v1", "Service", "shop", spec={"selector": labels, "ports": [{"port": 80}]}),
    ]


class ArgoCd:
    """Checks that Argo CD syncs, corrects drift, prunes and reports health."""

    SUMMARY = "syncs, corrects drift, prunes and reports health"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.repository = GitServer(cluster)

    def check(self) -> None:
        for app in ("repositories", "controller"):
            ready_pods(self.cluster, app, 1, "argocd")
        revision = self.repository.commit(*shop(), settings("kept", "first"), settings("pruned", "first"))
        self.create_application()
        self.expect_status(revision, "Healthy")
        ready_pods(self.cluster, "shop", 2, "shop")
        expect("settings after the first sync", self.values(), {"kept": "first", "pruned": "first"})

        kubectl(self.cluster, "scale", "deployment/shop", "--namespace=shop", "--replicas=1")
        kubectl(self.cluster, "delete", "configmap/kept", "--namespace=shop")
        eventually("replicas after drift", self.replicas, 2)
        eventually("settings after drift", self.values, {"kept": "first", "pruned": "first"})

        self.expect_status(self.repository.commit(*shop(port=81), settings("kept", "second")), "Degraded")
        eventually("settings after pruning", self.values, {"kept": "second"})
        self.expect_status(self.repository.commit(*shop(), settings("kept", "second")), "Healthy")

    def check_after(self, restart: str) -> None:
        self.expect_status(self.repository.commit(*shop(), settings("kept", restart)), "Healthy")
        eventually(f"settings after a {restart}", self.values, {"kept": restart})
        # The controller only notices this if its watches work again.
        kubectl(self.cluster, "delete", "configmap/kept", "--namespace=shop")
        eventually(f"settings after a {restart} and drift", self.values, {"kept": restart})

    def create_application(self) -> None:
        destination = {"server": "https://kubernetes.default.svc", "namespace": "shop"}
        project = {
            "sourceRepos": [GitServer.URL],
            "destinations": [destination],
            "clusterResourceWhitelist": [{"group": "", "kind": "Namespace"}],
        }
        application = {
            "project": "shop",
            "source": {"repoURL": GitServer.URL, "path": ".", "targetRevision": "main"},
            "destination": destination,
            "syncPolicy": {"automated": {"prune": True, "selfHeal": True}, "syncOptions": ["CreateNamespace=true"]},
        }
        for kind, spec in (("AppProject", project), ("Application", application)):
            file = self.cluster.directory.resolve() / f"{kind}.json"
            file.write_text(json.dumps(manifest("argoproj.io/v1alpha1", kind, "shop", spec=spec)))
            kubectl(self.cluster, "create", "--namespace=argocd", f"--filename={file}")

    def expect_status(self, revision: str, health: str) -> None:
        def status() -> list[object]:
            found = read(self.cluster, "application/shop", "--namespace=argocd").get("status", {})
            sync = found.get("sync", {})
            errors = [condition["message"] for condition in found.get("conditions", [])]
            return [sync.get("revision"), sync.get("status"), found.get("health", {}).get("status"), *errors]

        eventually("status of the Application", status, [revision, "Synced", health])

    def replicas(self) -> object:
        return read(self.cluster, "deployment/shop", "--namespace=shop")["spec"]["replicas"]

    def values(self) -> dict[str, str]:
        items = read(self.cluster, "configmaps", "--namespace=shop")["items"]
        return {item["metadata"]["name"]: item["data"]["value"] for item in items if "value" in item["data"]}


class DevicePlugin:
    """Checks that a plugin's devices reach their pods, and that no device is allocated twice."""

    SUMMARY = "gives a pod on each host its own device"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.readers: set[str] = set()

    def check(self) -> None:
        self.expect_registration()
        self.readers = self.expect_devices()

    def check_after(self, restart: str) -> None:
        self.expect_registration()
        expect(f"pods after a {restart}", self.expect_devices(), self.readers)
        if restart == "crash":
            pods = read(self.cluster, "pods", "--selector=app=reader")["items"]
            expect("restarts", [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods], [0, 0])

        # A third pod has to wait for a device. It can only get one from a plugin that has registered again.
        kubectl(self.cluster, "scale", "deployment/reader", "--replicas=3")
        eventually("reasons for waiting", self.scheduling_failures, ["Unschedulable"])
        kubectl(self.cluster, "delete", "pod", min(self.readers))
        eventually("running pods", lambda: len(self.running() - self.readers), 1)
        kubectl(self.cluster, "scale", "deployment/reader", "--replicas=2")
        self.readers = self.expect_devices()

    def expect_registration(self) -> None:
        def allocatable() -> dict[str, object]:
            nodes = read(self.cluster, "nodes")["items"]
            return {node["metadata"]["name"]: node["status"]["allocatable"].get(DEVICE) for node in nodes}

        spread_pods(self.cluster, "device-plugin", 2)
        eventually("devices of the nodes", allocatable, dict.fromkeys(NODES, "1"))

    def expect_devices(self) -> set[str]:
        """Waits until a pod on each host can read from its device, and returns the pods' names."""
        names = {pod.name for pod in spread_pods(self.cluster, "reader", 2)}
        eventually("bytes from the devices", lambda: [self.read_device(name) for name in names], ["00 00"] * 2)
        return names

    def read_device(self, pod: str) -> str:
        try:
            return kubectl(self.cluster, "exec", pod, "--", "od", "-An", "-tx1", "-N2", "/dev/stick")
        except subprocess.CalledProcessError as error:
            # Right after a restart, the pod's status can still describe its previous container.
            return str(error)

    def running(self) -> set[str]:
        pods = read(self.cluster, "pods", "--selector=app=reader")["items"]
        return {pod["metadata"]["name"] for pod in pods if pod["status"]["phase"] == "Running"}

    def scheduling_failures(self) -> list[str]:
        pods = read(self.cluster, "pods", "--selector=app=reader")["items"]
        conditions = (condition for pod in pods for condition in pod["status"].get("conditions", []))
        return [one["reason"] for one in conditions if one["type"] == "PodScheduled" and one["status"] == "False"]


# Each add-on has a manifest of the same name, which is applied after its class has prepared the cluster.
ADDONS: dict[str, type[ArgoCd | CloudNativePg | DevicePlugin | MetalLb | StateMetrics]] = {
    "argocd": ArgoCd,
    "cloudnative-pg": CloudNativePg,
    "devices": DevicePlugin,
    "metallb": MetalLb,
    "state-metrics": StateMetrics,
}


def passes(cluster: Cluster, name: str, steer: Path) -> bool:
    """Installs an add-on, checks it before and after each kind of restart, and prints the result."""
    start = time.monotonic()
    try:
        expect_valid_openapi(cluster)
        addon = ADDONS[name](cluster)
        for file in ("openapi", name):
            kubectl(cluster, "apply", f"--filename={MANIFESTS / file}.yaml")
        expect_valid_openapi(cluster)
        addon.check()
        expect_no_findings(cluster, steer)
        for restart, how in RESTARTS.items():
            cluster.restart(how)
            addon.check_after(restart)
            expect_no_findings(cluster, steer)
    except (AssertionError, RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
        print(f"{name:14} failed: {error}", flush=True)
        dump = ("cluster-info", "dump", "--all-namespaces", f"--output-directory={cluster.directory / 'dump'}")
        cluster.first.start("dump", "kubectl", *dump).wait()
        return False
    print(f"{name:14} passed in {time.monotonic() - start:.0f} s: {addon.SUMMARY}", flush=True)
    return True


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite addons", description=__doc__)
    parser.add_argument("--only", action="append", choices=ADDONS, help="an add-on; can be repeated")
    # Set by xtask: the directory with `sysroot`, the directory for results, and the binary.
    for name in ("--tools", "--output", "--steer"):
        parser.add_argument(name, type=Path, required=True, help=argparse.SUPPRESS)
    parser.set_defaults(hosts=2, pod_network="routed")
    return parser.parse_args()


def main() -> None:
    options = arguments()
    prepare(options.output)
    registry = options.output / "registry"
    names = list(dict.fromkeys(options.only or ADDONS))
    write_images(options.tools / "sysroot", registry, names)
    print(f"-- running the add-ons; logs are in {options.output}", flush=True)
    # If a check fails after a simulated crash, nothing else would stop the containers.
    enclose()
    results = []
    for name in names:
        # Each add-on gets its own cluster, so that `steer why` does not report another add-on's failure.
        with ExitStack() as stack:
            cluster = Cluster(stack, options.output / name, options, registry)
            results.append(passes(cluster, name, options.steer))
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
