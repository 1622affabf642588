"""Nodes with Kubernetes' kubelet and containerd, for a process that has called `enclose`.

A kubelet takes its machine for its own: it sets sysctls, and removes the cgroups of pods that it does not know. So each
node sees a new cgroup as its root, copies of those sysctls, and the root file system and `/sys` without write access.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from cluster import ADDRESSES, Host, Word, stop, wait
from control_plane import ADDRESS, ControlPlane, Json

CGROUPS = Path("/sys/fs/cgroup")
BRIDGE = "nodes"
SYSCTLS = (
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys",
    "kernel/keys/root_maxbytes",
)
ENTER_CGROUPS = f'for list in {CGROUPS}/*/cgroup.procs; do echo $$ > "$list"; done; exec unshare --cgroup "$@"'
REGISTRY_PORTS = {"registry.example": 5000, "private.example": 5001, "busy.example": 5002}

CONTAINERD = """
version = 2
# These load a kernel module, and write to /opt.
disabled_plugins = ["io.containerd.snapshotter.v1.aufs", "io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni.conf_dir = "/run/networks"
cni.bin_dir = {plugins}
registry.config_path = "/run/registries"
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": ["10.96.0.10"],
    "clusterDomain": "cluster.local",
    "failSwapOn": False,
    "makeIPTablesUtilChains": False,
    "oomScoreAdj": 0,
    "volumePluginDir": "/var/lib/volume-plugins",
    # The pulls of one case must not delay those of another.
    "registryPullQPS": 0,
    "serializeImagePulls": False,
}


def program(name: str) -> Path:
    return Path(shutil.which(name) or sys.exit(f"there is no {name} on PATH"))


def own_cgroups() -> dict[Path, Path]:
    """Returns the cgroup of this process in each hierarchy, by the mount point of the hierarchy."""
    if not (CGROUPS / "memory/tasks").exists():
        sys.exit("the kubelets need cgroups of version 1: boot with systemd.unified_cgroup_hierarchy=0")
    cgroups = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        hierarchy = CGROUPS / (controllers.removeprefix("name=") or "unified")
        if hierarchy.is_mount():
            cgroups[hierarchy] = hierarchy / path.lstrip("/")
    return cgroups


def signal_all(cgroup: Path, number: signal.Signals) -> bool:
    """Sends a signal to the processes in and below a cgroup, and returns whether there were any."""
    pids = []
    for processes in cgroup.rglob("cgroup.procs"):
        with suppress(FileNotFoundError):
            pids += processes.read_text().split()
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(int(pid), number)
    return bool(pids)


def remove_cgroup(cgroup: Path) -> None:
    wait(lambda: not signal_all(cgroup, signal.SIGKILL), f"the processes of {cgroup} do not end")
    for directory, _, _ in os.walk(cgroup, topdown=False):
        Path(directory).rmdir()


def create_bridge() -> None:
    """Creates the network between the control plane and the nodes."""
    subprocess.check_call(["ip", "link", "add", BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge"])
    subprocess.check_call(["ip", "address", "add", f"{ADDRESSES[0]}/24", "dev", BRIDGE])


class Node:
    """A running node. A dedicated one has the taint `dedicated=NAME`."""

    def __init__(self, plane: ControlPlane, name: str, number: int, *, is_dedicated: bool) -> None:
        self.plane = plane
        self.name = name
        self.address = f"192.0.2.{100 + number}"
        self.pod_prefix = f"10.244.{number}"
        self.host = Host(plane.stack, plane.directory, name)
        self.connect(f"node{number}")
        self.host.run("mount", "--types=tmpfs", "tmpfs", "/run")
        self.host.run("mount", "--options=remount,size=256m", "/var/lib")
        self.cgroups = {hierarchy.name: self.narrow(hierarchy, own) for hierarchy, own in own_cgroups().items()}
        self.protect_machine()
        self.configure([{"key": "dedicated", "value": name, "effect": "NoSchedule"}] if is_dedicated else [])
        self.containerd = self.start("containerd", "--config=/run/containerd.toml")
        wait(self.path("/run/containerd/containerd.sock").exists, f"no containerd: see {self.host.directory}")
        self.kubelet = self.start_kubelet()

    def path(self, inside: str) -> Path:
        return Path(f"/proc/{self.host.holder.pid}/root{inside}")

    def write(self, inside: str, text: str) -> None:
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        self.path(inside).write_text(text)

    def connect(self, link: str) -> None:
        peer = ("peer", "name", "eth0", "netns", str(self.host.holder.pid))
        subprocess.check_call(["ip", "link", "add", link, "up", "master", BRIDGE, "type", "veth", *peer])
        self.host.run("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        self.host.run("ip", "link", "set", "eth0", "up")

    def narrow(self, hierarchy: Path, parent: Path) -> Path:
        """Creates a cgroup below `parent`, and mounts it on the node in place of the whole hierarchy."""
        cgroup = Path(tempfile.mkdtemp(prefix="kubelet-", dir=parent))
        self.plane.stack.callback(remove_cgroup, cgroup)
        if hierarchy.name == "cpuset":
            for setting in ("cpuset.cpus", "cpuset.mems"):
                (cgroup / setting).write_text((parent / setting).read_text())
        self.host.run("mount", "--mkdir", "--bind", cgroup, "/run/cgroup")
        self.host.run("umount", hierarchy)
        self.host.run("mount", "--move", "/run/cgroup", hierarchy)
        return cgroup

    def protect_machine(self) -> None:
        # The sysctls of the network belong to the node's namespace, and stay writable.
        self.host.run("mount", "--bind", "/proc/sys/net", "/proc/sys/net")
        self.host.run("mount", "--rbind", "/proc/sys", "/proc/sys")
        for name in SYSCTLS:
            self.write(f"/run/sysctls/{name}", Path("/proc/sys", name).read_text())
            self.host.run("mount", "--bind", f"/run/sysctls/{name}", f"/proc/sys/{name}")
        # The kubelet would report the machine's kills for memory as Events.
        self.host.run("mount", "--bind", "/dev/null", "/dev/kmsg")
        for mount in ("/proc/sys", "/sys", CGROUPS, "/"):
            self.host.run("mount", "--options=remount,bind,ro", mount)

    def configure(self, taints: list[Json]) -> None:
        self.write("/run/kubelet.json", json.dumps(KUBELET | {"registerWithTaints": taints}))
        self.write("/run/containerd.toml", CONTAINERD.format(plugins=json.dumps(str(program("host-local").parent))))
        for name, port in REGISTRY_PORTS.items():
            url = f"http://{ADDRESS}:{port}"
            self.write(f"/run/registries/{name}/hosts.toml", f'server = "{url}"\n[host."{url}"]\n')
        plugin = {"type": "ptp", "ipam": {"type": "host-local", "subnet": f"{self.pod_prefix}.0/24"}}
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [plugin]}
        self.write("/run/networks/pods.conflist", json.dumps(network))

    def start(self, name: str, *words: Word) -> subprocess.Popen[bytes]:
        return self.host.start(name, "sh", "-ec", ENTER_CGROUPS, "sh", name, *words)

    def start_kubelet(self) -> subprocess.Popen[bytes]:
        flags = (f"--kubeconfig={self.plane.admin}", f"--node-ip={self.address}", "--housekeeping-interval=20s")
        return self.start("kubelet", "--config=/run/kubelet.json", *flags)

    def stop_kubelet(self) -> None:
        stop(self.kubelet)

    def stop_runtime(self) -> None:
        stop(self.containerd)

    def break_runc(self) -> None:
        """Leaves the node ready, but unable to stop a container."""
        self.host.run("mount", "--bind", program("false"), program("runc"))

    def fill_disk(self) -> None:
        """Leaves a twentieth of the disk free. The kubelet wants a tenth."""
        disk = shutil.disk_usage(self.path("/var/lib"))
        self.host.run("fallocate", f"--length={disk.free - disk.total // 20}", "/var/lib/ballast")

    def leak_addresses(self) -> None:
        """Reserves all addresses of pods for a sandbox that does not exist."""
        for number in range(2, 255):
            self.write(f"/var/lib/cni/networks/pods/{self.pod_prefix}.{number}", "leaked")

    def restart(self) -> None:
        """Ends the kubelet and all containers as a shutdown does, and starts the kubelet again."""
        self.stop_kubelet()
        pods = self.cgroups["pids"] / "kubepods"
        wait(lambda: not signal_all(pods, signal.SIGTERM), f"the containers of {self.name} do not end")
        self.kubelet = self.start_kubelet()
