"""Checks that CloudNativePG keeps every acknowledged write through a failover and a drain."""

import json
import re
from collections import Counter
from pathlib import Path

import images
from addon_objects import Manifest, apply, attempt, define, definition, manifest, read
from applications import eventually, expect, kubectl, ready_pods
from cluster import REGISTRY, TIMEOUT, Cluster
from oci import Entry

GROUP = "postgresql.cnpg.io"
# The operator or its instances watch all of these kinds, and ClusterImageCatalog.
KINDS = (
    "Backup",
    "Cluster",
    "Database",
    "DatabaseRole",
    "FailoverQuorum",
    "ImageCatalog",
    "Pooler",
    "Publication",
    "ScheduledBackup",
    "Subscription",
)
POSTGRES_VERSION = 15
POSTGRES_HOME = f"usr/lib/postgresql/{POSTGRES_VERSION}"
POSTGRES_USER = 26
# The operator reads PostgreSQL's version from the tag.
POSTGRES_IMAGE = f"postgres:{POSTGRES_VERSION}"
DATABASE = f"clusters.{GROUP}/db"
INSTANCES = 3
INSTANCE_LABEL = "cnpg.io/podRole=instance"
# Prints the ID of each row after the primary has acknowledged it.
WRITER = """
until psql "$URI" -qc 'create table if not exists writes (id uuid default gen_random_uuid())'; do sleep 1; done >&2
while sleep 0.5; do timeout 10 psql "$URI" -qAtc 'insert into writes default values returning id' 2>/dev/null; done
"""


def operator_files() -> dict[str, Entry]:
    """Returns the operator's program, at the paths from which it copies itself into the instances."""
    (program,) = images.static_programs("manager").values()
    return {"operator/manager_amd64": program, "manager": Entry(link="operator/manager_amd64")}


def postgres_files(root: Path) -> dict[str, Entry]:
    """Returns PostgreSQL, with its programs on the default `PATH`. `root` has Debian's packages."""
    programs = [f"{POSTGRES_HOME}/bin/{path.name}" for path in (root / POSTGRES_HOME / "bin").iterdir()]
    modules = (f"{POSTGRES_HOME}/lib/{name}.so" for name in ("dict_snowball", "libpqwalreceiver", "plpgsql"))
    data = (*(root / "usr/share/postgresql").rglob("*"), *(root / "usr/share/zoneinfo/Etc").iterdir())
    return {
        **images.programs(root, *programs, *modules),
        **{f"usr/local/bin/{Path(program).name}": Entry(link=f"/{program}") for program in programs},
        **{str(path.relative_to(root)): images.file(path, 0o644) for path in data if path.is_file()},
        "etc/passwd": images.text(f"{images.PASSWD}postgres:x:{POSTGRES_USER}:{POSTGRES_USER}::/tmp:/bin/sh\n"),
    }


class CloudNativePg:
    SUMMARY = "runs three instances, and loses no writes in a failover or a drain"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.acknowledged: set[str] = set()
        catalog = definition(GROUP, "ClusterImageCatalog", "v1", scope="Cluster")
        define(cluster, catalog, *(definition(GROUP, kind, "v1") for kind in KINDS))

    def check(self) -> None:
        ready_pods(self.cluster, "operator", 1)
        self.create_database()
        self.expect_healthy()
        self.create_writer()
        self.expect_writes()
        self.drain_primary()
        self.fail_over()

    def check_after(self, restart: str) -> None:
        ready_pods(self.cluster, "operator", 1)
        self.expect_writes()
        self.expect_healthy()
        # The operator only notices this if its watches work again.
        self.fail_over()

    def create_database(self) -> None:
        spec = {
            "instances": INSTANCES,
            "imageName": f"{REGISTRY}/{POSTGRES_IMAGE}",
            "postgresUID": POSTGRES_USER,
            "postgresGID": POSTGRES_USER,
            "storage": {"size": "1Gi"},
            # Without a synchronous replica, a failover may lose acknowledged writes.
            "postgresql": {"synchronous": {"method": "any", "number": 1}},
            "smartShutdownTimeout": 5,
        }
        apply(self.cluster, manifest(f"{GROUP}/v1", "Cluster", "db", spec=spec))

    def create_writer(self) -> None:
        container = {
            "name": "writer",
            "image": f"{REGISTRY}/{POSTGRES_IMAGE}",
            "command": ["sh", "-c", WRITER],
            "env": [{"name": "URI", "valueFrom": {"secretKeyRef": {"name": "db-app", "key": "uri"}}}],
        }
        spec = {"containers": [container], "terminationGracePeriodSeconds": 1}
        apply(self.cluster, manifest("v1", "Pod", "writer", spec=spec))

    def status(self) -> Manifest:
        status: Manifest = read(self.cluster, DATABASE).get("status", {})
        return status

    def primary(self) -> str:
        return str(self.status()["currentPrimary"])

    def expect_healthy(self) -> None:
        def health() -> list[object]:
            status = self.status()
            return [status.get("phase"), status.get("readyInstances")]

        eventually("status of the database", health, ["Cluster in healthy state", INSTANCES])

    def fail_over(self) -> None:
        previous = self.primary()
        kubectl(self.cluster, "delete", "pod", previous, "--grace-period=1")
        eventually(f"{previous} is the primary", lambda: self.primary() == previous, False)
        self.expect_writes()
        self.expect_healthy()

    def promote(self, instance: str) -> None:
        patch = json.dumps({"status": {"targetPrimary": instance}})
        kubectl(self.cluster, "patch", DATABASE, "--subresource=status", "--type=merge", f"--patch={patch}")
        eventually("primary after a switchover", self.primary, instance)
        self.expect_writes()
        self.expect_healthy()

    def drain_primary(self) -> None:
        """Evicts the primary. Its disruption budget blocks that until the operator starts a switchover."""
        # The operator only moves the primary off a cordoned node if no replica shares that node.
        pods = read(self.cluster, "pods", f"--selector={INSTANCE_LABEL}")["items"]
        nodes = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in pods}
        counts = Counter(nodes.values())
        expect("instances per node", sorted(counts.values()), [1, 2])
        alone = next(name for name, node in nodes.items() if counts[node] == 1)
        self.promote(alone)

        options = (f"--pod-selector={INSTANCE_LABEL}", "--delete-emptydir-data", f"--timeout={TIMEOUT}s")
        kubectl(self.cluster, "drain", nodes[alone], *options)
        eventually(f"{alone} is the primary after the drain", lambda: self.primary() == alone, False)
        self.expect_writes()
        kubectl(self.cluster, "uncordon", nodes[alone])
        self.expect_healthy()

    def expect_writes(self) -> None:
        """Waits for a new write, and checks that the database contains every write that was ever acknowledged."""

        def logged() -> set[str]:
            return set(re.findall(r"^[0-9a-f-]{36}$", attempt(self.cluster.first, "kubectl", "logs", "writer"), re.M))

        def lost() -> int:
            query = ("sh", "-c", 'psql "$URI" -Atc "select id from writes"')
            stored = attempt(self.cluster.first, "kubectl", "exec", "writer", "--", *query)
            return len(self.acknowledged - set(stored.splitlines()))

        self.acknowledged |= logged()
        eventually("the writer makes progress", lambda: bool(logged() - self.acknowledged), True)
        self.acknowledged |= logged()
        eventually("lost writes", lost, 0)
