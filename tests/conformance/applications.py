"""Runs real applications on two hosts with the routed network: see `cargo xtask suite applications`."""

import argparse
import json
import secrets
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import images
from cluster import ADDRESSES, TIMEOUT, Cluster, Word, prepare, stop, wait
from oci import Entry, Registry, layer

MANIFESTS = Path(__file__).resolve().parent / "manifests"
NODES = {"first", "second"}
# Requests a second during a rollout. The lower rate leaves the connections to each pod idle between requests.
RATES = (50, 4)
# Each pod responds with its name.
NGINX_SETTINGS = "user www-data;\nevents {}\nhttp { access_log off; server { listen 80; return 200 $hostname; } }\n"
# The images whose command is not their name.
COMMANDS = {
    "nginx": ["nginx", "-g", "daemon off; pid /tmp/nginx.pid;"],
    "seaweedfs": ["weed", "-logtostderr"],
    "jupyterhub": ["python3"],
}


@dataclass(frozen=True)
class Pod:
    name: str
    node: str
    address: str


def python_files(root: Path, prefix: Path) -> dict[str, Entry]:
    """Returns an installation of Python at /opt/python, with the libraries of Debian that its modules need."""
    libraries = ("libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1", "libstdc++.so.6", "libutil.so.1")
    entries = images.libraries(root, *libraries)
    entries["usr/local/bin/python3"] = Entry(link="/opt/python/bin/python3")
    for path in (*(prefix / "bin").iterdir(), *(prefix / "lib").rglob("*"), *(prefix / "share").glob("jupyter*/**/*")):
        target = f"opt/python/{path.relative_to(prefix)}"
        if path.is_symlink():
            entries[target] = Entry(link=str(path.readlink()))
        elif path.suffix == ".pyc":
            # Layers have no times, so the compiled modules would be outdated. This flag of PEP 552 skips the check.
            compiled = path.read_bytes()
            entries[target] = Entry(compiled[:4] + (1).to_bytes(4, "little") + compiled[8:])
        elif path.is_file() and path.suffix != ".a":
            entries[target] = images.file(path)
    return entries


def write_images(tools: Path, directory: Path, applications: list[str]) -> None:
    """Writes the images that the manifests of some applications name.

    `tools` has Debian's packages in `sysroot` and JupyterHub in `jupyter`. `PATH` has the programs of conda-forge.
    """
    root = tools / "sysroot"
    templates = (root / "usr/share/prometheus/alertmanager").glob("*.tmpl")
    contents: dict[str, Callable[[], dict[str, Entry]]] = {
        "nginx": lambda: {**images.nginx_files(root), "etc/nginx/nginx.conf": images.text(NGINX_SETTINGS)},
        "node-exporter": lambda: images.programs(root, "bin/node-exporter=usr/bin/prometheus-node-exporter"),
        "alertmanager": lambda: {
            **images.programs(root, "bin/alertmanager=usr/bin/prometheus-alertmanager", "usr/bin/amtool"),
            **{str(path.relative_to(root)): images.file(path) for path in templates},
        },
        "traefik": lambda: images.static_programs("traefik"),
        # Debian's build has no service discovery for Kubernetes.
        "prometheus": lambda: images.static_programs("prometheus"),
        "etcd": lambda: images.static_programs("etcd", "etcdctl"),
        "seaweedfs": lambda: images.static_programs("weed"),
        "kube-scheduler": lambda: images.static_programs("kube-scheduler"),
        "jupyterhub": lambda: python_files(root, tools / "jupyter"),
    }
    manifests = "".join((MANIFESTS / f"{name}.yaml").read_text() for name in applications)
    base = images.base_layer(root)
    for name, files in contents.items():
        if f"/{name}:test" in manifests:
            # A debug build needs over a minute to decompress Traefik.
            layers = [base, layer(files(), compressed=False)]
            Registry(directory).add(f"{name}:test", layers, Entrypoint=COMMANDS.get(name, [name]))


def expect(subject: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise AssertionError(f"{subject}: {actual}, expected {expected}")


def eventually(subject: str, read: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + TIMEOUT
    while (actual := read()) != expected and time.monotonic() < deadline:
        time.sleep(1)
    expect(subject, actual, expected)


def kubectl(cluster: Cluster, *words: Word) -> str:
    return cluster.first.run("kubectl", *words).strip()


def get(cluster: Cluster, pod: Pod, url: str) -> str:
    """Requests a URL from inside a pod."""
    return kubectl(cluster, "exec", pod.name, "--", "wget", "-qO-", url)


def ready_pods(cluster: Cluster, app: str, count: int, namespace: str = "default") -> list[Pod]:
    """Waits until an application has exactly `count` pods, all of them ready."""
    query = ("get", "pods", f"--namespace={namespace}", f"--selector=app={app}", "--output=json")
    items: list[Any] = []

    def readiness() -> list[bool]:
        items[:] = json.loads(kubectl(cluster, *query))["items"]
        conditions = (item["status"].get("conditions", []) for item in items)
        return [any(one["type"] == "Ready" and one["status"] == "True" for one in each) for each in conditions]

    eventually(f"readiness of the pods of {app}", readiness, [True] * count)
    return [Pod(item["metadata"]["name"], item["spec"]["nodeName"], item["status"]["podIP"]) for item in items]


def spread_pods(cluster: Cluster, app: str, count: int) -> list[Pod]:
    """Like `ready_pods`, for an application that must be on both hosts."""
    pods = ready_pods(cluster, app, count)
    expect(f"nodes of {app}", {pod.node for pod in pods}, NODES)
    return pods


@contextmanager
def requests(cluster: Cluster, name: str, rate: int) -> Iterator[Callable[[], list[str]]]:
    """Sends `rate` requests a second from the second host to the Ingress, without a pause.

    Yields a function that returns the responses so far, such as `web-1 200`. Without a response, the status is 000.
    """
    options = ("--silent", "--no-buffer", "--rate", f"{rate}/s", "--max-time", "10", "--header", "Host: web.test")
    curl = cluster.second.start(name, "curl", *options, "-w", " %{http_code}\\n", f"http://{ADDRESSES[0]}/[1-1000000]")
    try:
        yield lambda: (cluster.second.directory / f"{name}.log").read_text().split("\n")[:-1]
    finally:
        stop(curl)


def web_responses(cluster: Cluster) -> set[str]:
    return {f"{pod.name} 200" for pod in spread_pods(cluster, "web", 4)}


def rollout(cluster: Cluster, rate: int) -> str:
    """Restarts the pods of `web` under load, and checks that only they respond, to every request."""
    old = web_responses(cluster)
    with requests(cluster, f"rollout-{rate}", rate) as responses:
        eventually("pods that have not responded", lambda: old - set(responses()), set())
        kubectl(cluster, "rollout", "restart", "deployment/web")
        kubectl(cluster, "rollout", "status", "deployment/web", f"--timeout={TIMEOUT}s")
        # This also waits for the end of the old pods.
        new = web_responses(cluster)
        expect("pods that were not replaced", old & new, set())
        ended = len(responses())
        eventually("new pods that have not responded", lambda: new - set(responses()[ended:]), set())
        received = responses()
    lost = Counter(response for response in received if response not in old | new)
    expect(f"lost of {len(received)} requests in a rollout at {rate}/s", dict(lost), {})
    return f"{len(received)} requests at {rate}/s"


def ingress(cluster: Cluster) -> str:
    ready_pods(cluster, "web", 1, "other")
    ready_pods(cluster, "traefik", 1)
    expected = web_responses(cluster)
    with requests(cluster, "start", 20) as responses:
        eventually("pods that have not responded", lambda: expected - set(responses()), set())
    with requests(cluster, "steady", 50) as responses:
        wait(lambda: len(responses()) >= 200, "the Ingress does not respond")
        expect("responses", set(responses()), expected)
    return "rollouts lose none of " + " and ".join(rollout(cluster, rate) for rate in RATES)


def prometheus(cluster: Cluster) -> str:
    spread_pods(cluster, "exporter", 2)
    [remote] = ready_pods(cluster, "remote", 1)
    [server] = ready_pods(cluster, "prometheus", 1)

    def targets() -> dict[str, str]:
        active = json.loads(get(cluster, server, "127.0.0.1:9090/api/v1/targets"))["data"]["activeTargets"]
        return {"{job} {instance}".format(**one["labels"]): one["lastError"] or one["health"] for one in active}

    def host_names() -> dict[str, str]:
        found = json.loads(get(cluster, server, "127.0.0.1:9090/api/v1/query?query=node_uname_info"))["data"]["result"]
        labels = (one["metric"] for one in found)
        return {one["instance"]: one["nodename"] for one in labels if one["job"] != "service"}

    exporters = {f"{ADDRESSES[0]}:9100": "first", f"{ADDRESSES[1]}:9100": "second"}
    expected = [
        f"api {ADDRESSES[0]}:6443",
        *(f"{job} {node}" for job in ("nodes", "cadvisor") for node in NODES),
        *(f"exporters {instance}" for instance in exporters),
        "service exporter.default.svc:9100",
        f"pod {remote.address}:9100",
    ]
    eventually("targets", targets, dict.fromkeys(expected, "up"))
    # A target is also up if the wrong exporter responds.
    eventually("host names", host_names, exporters | {f"{remote.address}:9100": remote.name})
    return f"{len(expected)} targets are up"


def alertmanager(cluster: Cluster) -> str:
    pods = spread_pods(cluster, "alertmanager", 2)

    def members(pod: Pod) -> set[str]:
        status = json.loads(get(cluster, pod, "127.0.0.1:9093/api/v2/status"))["cluster"]
        return {peer["address"] for peer in status["peers"]} if status["status"] == "ready" else set()

    def silences(pod: Pod) -> set[str]:
        return {silence["id"] for silence in json.loads(get(cluster, pod, "127.0.0.1:9093/api/v2/silences"))}

    eventually("members", lambda: [members(pod) for pod in pods], [{f"{pod.address}:9094" for pod in pods}] * 2)
    add = ("amtool", "--alertmanager.url=http://127.0.0.1:9093", "silence", "add", "--author=test", "--comment=test")
    created = {kubectl(cluster, "exec", pod.name, "--", *add, f"node={pod.node}") for pod in pods}
    eventually("silences", lambda: [silences(pod) for pod in pods], [created] * 2)
    for pod in pods:
        metrics = dict(line.rsplit(" ", 1) for line in get(cluster, pod, "127.0.0.1:9093/metrics").splitlines())
        expect(f"departures that {pod.name} has seen", metrics["alertmanager_cluster_peers_left_total"], "0")
    return "both members have the silences of both"


def create_certificates(cluster: Cluster) -> None:
    """Creates the Secret `etcd`, with a certificate for each member that has only its DNS name."""
    directory = cluster.directory / "certificates"
    directory.mkdir()

    def issue(name: str, *options: str) -> None:
        request = ("openssl", "req", "-x509", "-config", "/dev/null", "-noenc", "-subj", f"/CN={name}")
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", f"{name}.key")
        subprocess.run(
            [*request, *key, "-out", f"{name}.crt", *options], cwd=directory, check=True, capture_output=True
        )

    issue("ca", "-addext", "basicConstraints=critical,CA:TRUE")
    for name in ("etcd-0", "etcd-1", "etcd-2"):
        names = f"subjectAltName=DNS:{name}.etcd.default.svc.cluster.local"
        issue(name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", names)
    (directory / "ca.key").unlink()
    kubectl(cluster, "create", "secret", "generic", "etcd", f"--from-file={directory}")


def etcd(cluster: Cluster) -> str:
    create_certificates(cluster)
    pods = spread_pods(cluster, "etcd", 3)

    def etcdctl(pod: Pod, *words: str) -> str:
        return kubectl(cluster, "exec", pod.name, "--", "etcdctl", *words)

    health = json.loads(etcdctl(pods[0], "endpoint", "health", "--cluster", "--write-out=json"))
    expect("health of the members", [member["health"] for member in health], [True] * 3)
    for pod in pods:
        etcdctl(pod, "put", f"written/{pod.name}", pod.name)
    for pod in pods:
        values = etcdctl(pod, "get", "--prefix", "written/", "--print-value-only").split()
        expect(f"values at {pod.name}", values, sorted(writer.name for writer in pods))
    return "each member has the writes of all three"


def call(cluster: Cluster, service: str, path: str, *options: str) -> str:
    """Sends a request from the second host to the first port of a Service. Returns the body, also that of an error."""
    address = kubectl(cluster, "get", "service", service, "--output=jsonpath={.spec.clusterIP}:{.spec.ports[0].port}")
    retries = ("--retry", "20", "--retry-delay", "1", "--retry-connrefused")
    return cluster.second.run("curl", "--silent", "--max-time", "60", *retries, *options, f"http://{address}{path}")


def seaweedfs(cluster: Cluster) -> str:
    ready_pods(cluster, "weed-master", 1)
    spread_pods(cluster, "weed-volume", 2)
    ready_pods(cluster, "weed-filer", 1)
    content = secrets.token_hex(20_000)

    def upload() -> object:
        response = json.loads(call(cluster, "weed-filer", "/files/first", "--form", f"file={content};filename=first"))
        return response.get("error") or response["size"]

    # The master assigns no volume before both servers have registered.
    eventually("size of the upload", upload, len(content))
    kubectl(cluster, "delete", "pods", "--selector=app in (weed-filer, weed-volume)")
    spread_pods(cluster, "weed-volume", 2)
    ready_pods(cluster, "weed-filer", 1)
    eventually("the file is intact", lambda: call(cluster, "weed-filer", "/files/first") == content, True)
    return "a file outlasts the pods of its filer and of both volume servers"


def jupyterhub(cluster: Cluster) -> str:
    ready_pods(cluster, "user-scheduler", 1)
    spread_pods(cluster, "puller", 2)
    ready_pods(cluster, "hub", 1)
    users = ("ann", "bob")

    def hub(method: str, path: str, body: object = None) -> Any:
        options = ("--request", method, "--header", "Authorization: token token-of-the-test")
        response = call(cluster, "hub", path, *options, *(("--data", json.dumps(body)) if body else ()))
        return json.loads(response or "null")

    def servers() -> list[list[bool]]:
        return [[one["ready"] for one in hub("GET", f"/hub/api/users/{user}")["servers"].values()] for user in users]

    def start_notebooks() -> dict[str, str]:
        for user in users:
            hub("POST", f"/hub/api/users/{user}/server")
        eventually("readiness of the users' servers", servers, [[True]] * len(users))
        return {pod.name: pod.node for pod in spread_pods(cluster, "jupyterhub", len(users))}

    nodes = start_notebooks()
    for user in users:
        claim = json.loads(kubectl(cluster, "get", "pvc", f"claim-{user}", "--output=json"))
        selected = claim["metadata"]["annotations"].get("volume.kubernetes.io/selected-node")
        expect(f"node that kube-scheduler has selected for {user}", selected, nodes[f"jupyter-{user}"])
        hub("PUT", f"/user/{user}/api/contents/name.txt", {"type": "file", "format": "text", "content": user})
        hub("DELETE", f"/hub/api/users/{user}/server")
    eventually("servers after their stop", servers, [[]] * len(users))
    expect("nodes at the second start", start_notebooks(), nodes)
    files = tuple(hub("GET", f"/user/{user}/api/contents/name.txt").get("content") for user in users)
    expect("files of the users", files, users)
    return "kube-scheduler places a user with a new claim on each host, and both find their files again"


# Each has its manifest of the same name, and returns a summary.
APPLICATIONS = {check.__name__: check for check in (ingress, prometheus, alertmanager, etcd, seaweedfs, jupyterhub)}


def passes(cluster: Cluster, name: str) -> bool:
    """Starts and checks an application, and prints the result."""
    start = time.monotonic()
    try:
        kubectl(cluster, "apply", f"--filename={MANIFESTS / name}.yaml")
        summary = APPLICATIONS[name](cluster)
    except (AssertionError, TimeoutError, subprocess.CalledProcessError) as error:
        print(f"{name:12} failed: {error}", flush=True)
        dump = ("cluster-info", "dump", "--all-namespaces", f"--output-directory={cluster.directory / name}")
        cluster.first.start(f"dump-{name}", "kubectl", *dump).wait()
        return False
    print(f"{name:12} passed in {time.monotonic() - start:.0f} s: {summary}", flush=True)
    return True


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite applications", description=__doc__)
    parser.add_argument("--only", action="append", choices=APPLICATIONS, help="an application; can be repeated")
    # Set by xtask: the directory with `sysroot`, that for results, and the binary.
    for name in ("--tools", "--output", "--steer"):
        parser.add_argument(name, type=Path, required=True, help=argparse.SUPPRESS)
    parser.set_defaults(hosts=2, pod_network="routed")
    return parser.parse_args()


def main() -> None:
    options = arguments()
    prepare(options.output)
    registry = options.output / "registry"
    applications = list(dict.fromkeys(options.only or APPLICATIONS))
    write_images(options.tools, registry, applications)
    print(f"-- running the applications; logs are in {options.output}", flush=True)
    with ExitStack() as stack:
        cluster = Cluster(stack, options.output, options, registry)
        results = [passes(cluster, name) for name in applications]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
