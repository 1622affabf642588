"""Compares the nodes that a mirror finds feasible with those of kube-scheduler, for generated pods.

An extender learns the nodes that pass the scheduler's filters, and rejects them all, so that every pod stays pending.
"""

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random

from cluster import stop, wait
from control_plane import ControlPlane, Json

NODES, BOUND, PENDING, CLAIMS = 40, 200, 1000, 6
ZONE, HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
NAMESPACES = ("red", "blue")
APPS = ("web", "db", "cache", "rare", "none")


def node(random: Random, index: int) -> Json:
    labels = {HOST: f"n{index}", "kubernetes.io/os": "linux", "cores": str(random.randint(1, 9))}
    labels |= {ZONE: random.choice("abc")} if index % 10 else {}
    labels |= {"disk": random.choice(("ssd", "hdd"))} if random.random() < 0.7 else {}
    effects = ("NoSchedule", "NoExecute", "PreferNoSchedule")
    taints = [{"key": "team", "value": random.choice("xy"), "effect": random.choice(effects)}] * (index % 4 == 1)
    # The controller that would add it is off, since no kubelet sends heartbeats.
    is_cordoned = index % 13 == 12
    taints += [{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}] * is_cordoned
    size = {"cpu": random.choice(("2", "4", "8")), "memory": random.choice(("4Gi", "16Gi")), "ephemeral-storage": "9Gi"}
    size |= {"pods": random.choice(("6", "110", "110")), "example.com/gpu": random.choice("0024")}
    return {
        "metadata": {"name": f"n{index}", "labels": labels},
        "spec": {"taints": taints, "unschedulable": is_cordoned},
        "status": {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]},
    }


def container(random: Random, name: str, scale: int) -> Json:
    requests = {"cpu": f"{random.randint(0, 9) * 50 * scale}m", "memory": f"{random.randint(0, 9) * 100 * scale}Mi"}
    requests |= {"ephemeral-storage": f"{random.randint(1, 5)}Gi"} if random.random() < 0.1 else {}
    gpus = {"example.com/gpu": random.choice("12")} if random.random() < 0.1 else {}
    return {"name": name, "image": "web", "resources": {"requests": requests | gpus, "limits": gpus}}


def host_port(random: Random) -> Json:
    port = {"containerPort": 80, "hostPort": random.choice((80, 81)), "protocol": random.choice(("TCP", "UDP"))}
    return port | {"hostIP": random.choice(("", "0.0.0.0", "192.0.2.1", "192.0.2.2"))}


def node_term(random: Random) -> Json:
    if random.random() < 0.15:
        operator = random.choice(("In", "NotIn"))
        return {
            "matchFields": [{"key": "metadata.name", "operator": operator, "values": [f"n{random.randrange(NODES)}"]}]
        }
    expressions = [
        {"key": ZONE, "operator": random.choice(("In", "NotIn")), "values": random.sample("abc", random.randint(1, 2))},
        {"key": "disk", "operator": random.choice(("Exists", "DoesNotExist"))},
        {"key": "cores", "operator": random.choice(("Gt", "Lt")), "values": [str(random.randint(1, 9))]},
    ]
    return {"matchExpressions": random.sample(expressions, random.randint(1, 2))}


def pod_term(random: Random, apps: tuple[str, ...] = APPS) -> Json:
    scopes: list[Json] = [{}, {}, {"namespaces": ["red"]}, {"namespaceSelector": {}}]
    scopes.append({"namespaceSelector": {"matchLabels": {"colour": "blue"}}})
    term = {
        "topologyKey": random.choice((ZONE, HOST, HOST)),
        "labelSelector": {"matchLabels": {"app": random.choice(apps)}},
    }
    return term | random.choice(scopes)


def spread(random: Random, key: str) -> Json:
    options: list[Json] = [{}, {"minDomains": random.randint(2, 5)}, {"matchLabelKeys": ["version"]}]
    options += [{"nodeAffinityPolicy": "Ignore"}, {"nodeTaintsPolicy": "Honor"}]
    selector = {"matchLabels": {"app": random.choice(APPS)}}
    rule = {"maxSkew": random.randint(1, 3), "topologyKey": key, "whenUnsatisfiable": "DoNotSchedule"}
    return rule | {"labelSelector": selector} | random.choice(options)


def pod(random: Random, name: str, *, is_bound: bool) -> Json:
    def sometimes(share: float) -> bool:
        return random.random() < share

    required = "requiredDuringSchedulingIgnoredDuringExecution"
    main = container(random, "main", 1 if is_bound else 5) | {"ports": [host_port(random)] * sometimes(0.15)}
    spec: Json = {"containers": [main], "affinity": {}}
    if sometimes(0.2):
        spec["initContainers"] = [
            container(random, f"init-{index}", 2) | ({"restartPolicy": "Always"} if sometimes(0.5) else {})
            for index in range(2)
        ]
    if is_bound:
        spec |= {"nodeName": f"n{random.randrange(NODES)}", "tolerations": [{"operator": "Exists"}]}
        spec["affinity"] |= {"podAntiAffinity": {required: [pod_term(random, ("rare",))]}} if sometimes(0.03) else {}
    else:
        tolerations: list[Json] = [
            {"operator": "Exists"},
            {"key": "team", "operator": "Exists", "effect": "NoSchedule"},
        ]
        tolerations += [
            {"key": "team", "value": "x"},
            {"key": "node.kubernetes.io/unschedulable", "operator": "Exists"},
        ]
        spec["tolerations"] = random.sample(tolerations, random.choice((0, 0, 1, 2)))
        spec["nodeSelector"] = {"disk": random.choice(("ssd", "hdd"))} if sometimes(0.15) else {}
        terms = [node_term(random) for _ in range(random.randint(1, 2))]
        spec["affinity"] |= {"nodeAffinity": {required: {"nodeSelectorTerms": terms}}} if sometimes(0.3) else {}
        for kind in ("podAffinity", "podAntiAffinity"):
            terms = [pod_term(random) for _ in range(random.choice((1, 1, 2)))]
            spec["affinity"] |= {kind: {required: terms}} if sometimes(0.2) else {}
        spec["topologySpreadConstraints"] = [spread(random, key) for key in (ZONE, HOST) if sometimes(0.15)]
        claim = {"name": "data", "persistentVolumeClaim": {"claimName": f"data-{random.randrange(CLAIMS + 1)}"}}
        spec["volumes"] = [claim] * sometimes(0.08)
    app = random.choices(APPS, (30, 10, 10, 1, 0) if is_bound else None)[0]
    return {"metadata": {"name": name, "labels": {"app": app, "version": random.choice("12")}}, "spec": spec}


def create_volumes(plane: ControlPlane, random: Random, namespace: str) -> None:
    """Creates claims that are bound to volumes on some nodes."""
    size = {"storage": "1Gi"}
    common = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    for index in range(CLAIMS):
        name = f"{namespace}-{index}"
        nodes = {
            "nodeSelectorTerms": [
                {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [random.choice("abc")]}]}
            ]
        }
        volume = common | {"capacity": size, "local": {"path": "/data"}, "nodeAffinity": {"required": nodes}}
        plane.request("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": volume})
        claim = common | {"resources": {"requests": size}, "volumeName": name}
        plane.request("POST", path, {"metadata": {"name": f"data-{index}"}, "spec": claim})
    wait(lambda: all(it["status"]["phase"] == "Bound" for it in plane.request("GET", path)["items"]), "unbound claims")


def create_nodes(plane: ControlPlane, seed: int) -> None:
    random = Random(seed)
    plane.create("/api/v1/nodes", [node(random, index) for index in range(NODES)])


def schedule(plane: ControlPlane, seed: int) -> dict[str, set[str]]:
    """Creates the pods, and returns the scheduler's feasible nodes by `namespace/pods/name`."""
    random = Random(seed)
    verdicts: dict[str, set[str]] = {}

    class Extender(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            verdicts["{namespace}/pods/{name}".format_map(call["Pod"]["metadata"])] = set(call["NodeNames"])
            self.send_response(200)
            self.end_headers()
            rejected = dict.fromkeys(call["NodeNames"], "recorded")
            self.wfile.write(json.dumps({"NodeNames": [], "FailedAndUnresolvableNodes": rejected}).encode())

        def log_message(self, *_: object) -> None:
            pass

    for namespace in NAMESPACES:
        plane.create_namespace(namespace, colour=namespace)
        create_volumes(plane, random, namespace)
        pods = [pod(random, f"bound-{index}", is_bound=True) for index in range(BOUND // 2)]
        pending = [pod(random, f"pending-{index}", is_bound=False) for index in range(PENDING // 2)]
        plane.create(f"/api/v1/namespaces/{namespace}/pods", pods + pending)
        verdicts |= {f"{namespace}/pods/{it['metadata']['name']}": set() for it in pending}
    with ThreadingHTTPServer(("127.0.0.1", 0), Extender) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        extender = {
            "urlPrefix": f"http://127.0.0.1:{server.server_port}",
            "filterVerb": "filter",
            "nodeCacheCapable": True,
        }
        scheduler = plane.start_scheduler(percentageOfNodesToScore=100, extenders=[extender])
        unbound = "/api/v1/pods?fieldSelector=spec.nodeName%3D"
        wait(
            lambda: all("conditions" in it["status"] for it in plane.request("GET", unbound)["items"]), "undecided pods"
        )
        stop(scheduler)
        server.shutdown()
    return verdicts


def compare(verdicts: dict[str, set[str]], explain: Callable[[str], Json]) -> None:
    differences = 0
    for name, expected in verdicts.items():
        nodes = explain(name)["nodes"]
        found = {it["node"] for it in nodes if it["feasible"]}
        if found != expected:
            differences += 1
            reasons = {it["reason"] for it in nodes if it["node"] in expected - found}
            print(f"{name}: only here {sorted(found - expected)}, only there {sorted(expected - found)} {reasons}")
    sets = len({frozenset(nodes) for nodes in verdicts.values()})
    nowhere = sum(not nodes for nodes in verdicts.values())
    print(
        f"{len(verdicts) - differences} of {len(verdicts)} pods agree: {sets} sets of nodes, {nowhere} pods without one"
    )
    assert differences == 0
