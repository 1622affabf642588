"""Measures the routed network beside the kernel's bridge, NAT and VXLAN, and prints tables for `docs/benchmarks.md`.

It needs root, gcc, iperf3, nft and kubectl. CPU time is that of all descendants of this script. It includes the soft
interrupts that carry their packets, unless the kernel accounts for interrupts separately (`IRQ_TIME_ACCOUNTING`).
"""

import argparse
import ctypes
import http.client
import json
import os
import resource
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from typing import TypeVar

import images
from cluster import ADDRESSES, REGISTRY, TIMEOUT, Cluster, Host, stop, wait
from oci import Registry, layer

Result = TypeVar("Result")

LIBC = ctypes.CDLL(None)
PR_SET_CHILD_SUBREAPER = 36
CLONE_NEWNET = 0x40000000
PODS = "/api/v1/namespaces/default/pods"
OUTSIDE = "198.51.100.2"
BRIDGE_SERVICE = "10.96.0.1"
IPERF_PORT = 5201
# Pods that are started and timed. Policies and Services then refer to them.
STARTS = 100
# The work of one round, and the unit of its CPU time with the factor from seconds.
LOADS = {"byte": (512e6, "s/GB", 1e9), "request": (20_000, "µs", 1e6), "connection": (4_000, "µs", 1e6)}

# `client ADDRESS COUNT request|connection` sends requests in batches of 16, and fails without a response.
CLIENT = r"""
#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int main(int count, char **arguments) {
    struct sockaddr_in server = {AF_INET, htons(80), {inet_addr(arguments[1])}};
    int keep = !strcmp(arguments[3], "request"), sockets[16];
    char response[1024], *request = keep ? "GET / HTTP/1.1\r\nHost: a\r\n\r\n" : "GET / HTTP/1.0\r\n\r\n";
    for (int sent = 0; sent < atoi(arguments[2]); sent += 16) {
        for (int i = 0; i < 16; i++) {
            if (!keep || !sent)
                if (connect(sockets[i] = socket(AF_INET, SOCK_STREAM, 0), (void *)&server, sizeof server)) return 1;
            if (write(sockets[i], request, strlen(request)) < 0) return 1;
        }
        for (int i = 0; i < 16; i++) {
            if (read(sockets[i], response, sizeof response) < 12 || memcmp(response, "HTTP/1.1 200", 12)) return 1;
            if (!keep && (read(sockets[i], response, sizeof response) || close(sockets[i]))) return 1;
        }
    }
}
"""
# Makes a program print when it starts. A pod's status follows later, and has only seconds.
START_TIME = r"""
#include <stdio.h>
#include <time.h>
__attribute__((constructor)) static void report() {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    dprintf(1, "%ld.%09ld\n", now.tv_sec, now.tv_nsec);
}
"""
NGINX = """
daemon off; master_process off; user root; pid nginx.pid; error_log stderr; events {}
http { access_log off; keepalive_requests 1000000; server { listen 80; return 200 ok; }
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .; }
"""
NAT = f"""table ip nat {{
  chain services {{ type nat hook prerouting priority dstnat; ip daddr {BRIDGE_SERVICE} dnat to 10.1.0.3; }};
  chain outside {{ type nat hook postrouting priority srcnat; oifname outside masquerade; }};
}}"""


def descendants() -> set[int]:
    """Returns the living processes below this one, which also adopts those that detach themselves."""
    found: set[int] = set()
    pending = [os.getpid()]
    while pending:
        for file in Path(f"/proc/{pending.pop()}").glob("task/*/children"):
            with suppress(OSError):
                children = [int(pid) for pid in file.read_text().split()]
                pending += children
                found.update(pid for pid in children if Path(f"/proc/{pid}/exe").exists())
    return found


def node_cgroups() -> set[Path]:
    patterns = (f"{tree}steersman/*-{node}" for tree in ("", "*/") for node in ("first", "second"))
    return {group for pattern in patterns for group in Path("/sys/fs/cgroup").glob(pattern)}


def clean_up(directory: Path, earlier: set[Path]) -> None:
    """Ends the pods that an interrupted node has left, and removes the empty cgroups of this run's nodes."""
    for data in directory.glob("*/*/data"):
        down = ("unshare", "--net", directory / "steer", "down", "--grace=0s", f"--data-dir={data}")
        subprocess.run(down, check=False, stdout=subprocess.DEVNULL)
    wait(lambda: not descendants(), "some processes outlive their cluster")
    for group in node_cgroups() - earlier:
        with suppress(OSError):
            group.rmdir()


def cpu_seconds(pids: set[int]) -> float:
    """Returns the CPU time of these processes and of the commands that have ended."""
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    # The result of clock_getcpuclockid(3). Unlike /proc, it has nanoseconds and includes threads that have ended.
    return ended.ru_utime + ended.ru_stime + sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def compare(name: str, unit: str, *sides: Callable[[], float], rounds: int = 3, is_difference: bool = False) -> float:
    """Measures two sides in turn, prints a row and returns its result: their ratio, or their difference."""
    results: list[list[float]] = [[], []]
    for index in range(rounds):
        for side in (index % 2, 1 - index % 2):
            results[side].append(sides[side]())
    pairs = sorted(ours - other if is_difference else ours / other for ours, other in zip(*results, strict=True))
    low, middle, high = (pairs[rounds // 4], statistics.median(pairs), pairs[-1 - rounds // 4])
    result = f"{middle:+.1f} {unit} ({low:+.1f} to {high:+.1f})" if is_difference else f"{middle:.2f}"
    if not is_difference and rounds > 1:
        result += f" ({low:.2f} to {high:.2f})"
    cells = [f"{statistics.median(values):.{2 if unit == 's/GB' else 1}f} {unit}" for values in results]
    print(f"| {name} | {' | '.join(cells)} | {result} |", flush=True)
    return float(middle)


def heading(*columns: str) -> None:
    print(f"\n| {' | '.join(columns)} |\n|---|---|---|---|")


def responds(address: str, port: int, timeout: float) -> bool:
    with suppress(OSError), socket.create_connection((address, port), timeout) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return port != 80 or connection.recv(1024).startswith(b"HTTP/1.1 200")
    return False


@dataclass(frozen=True)
class Pod:
    """A network namespace, by one of its processes. Pods of both sides run the same programs of this machine."""

    pid: int
    address: str

    def command(self, *words: str | Path) -> list[str | Path]:
        return ["nsenter", f"--target={self.pid}", "--net", *words]

    def inside(self, work: Callable[[], Result]) -> Result:
        def enter() -> Result:
            with Path(f"/proc/{self.pid}/ns/net").open() as namespace:
                if LIBC.setns(namespace.fileno(), CLONE_NEWNET):
                    raise RuntimeError(f"cannot enter the network of process {self.pid}")
            return work()

        # Only this thread changes its namespace.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(enter).result()

    def reaches(self, address: str, port: int = 80) -> bool:
        return self.inside(partial(responds, address, port, 0.05))

    def connection_time(self, address: str) -> float:
        """Returns the median time of a few connections, in microseconds. On one core, that is their CPU time."""

        def connect() -> float:
            start = time.perf_counter()
            if not responds(address, 80, TIMEOUT):
                raise RuntimeError(f"{address} does not respond")
            return (time.perf_counter() - start) * 1e6

        return self.inside(lambda: statistics.median(connect() for _ in range(15)))


class Site:
    """A cluster of two hosts, with a client for its API."""

    def __init__(self, stack: ExitStack, directory: Path, given: argparse.Namespace, network: str) -> None:
        options = argparse.Namespace(hosts=2, steer=directory.parent / "steer", tools=given.tools, pod_network=network)
        self.host = Cluster(stack, directory, options, directory.parent / "registry", root=not given.without_root).first
        self.socket = str(directory / "api")
        self.host.start_until("Starting to serve", "proxy", "kubectl", "proxy", f"--unix-socket={self.socket}")
        self.numbers = count()

    def call(self, path: str, body: object = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(TIMEOUT)
        connection.sock.connect(self.socket)
        data = json.dumps(body).encode() if body else None
        connection.request("POST" if body else "GET", path, data, {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status >= 300:
            raise RuntimeError(f"{path}: {response.read().decode()}")
        return response

    def run(self, name: str, node: str = "first") -> str:
        """Creates a pod, and returns its address once it runs."""
        container = {"name": "main", "image": f"{REGISTRY}/pause:1", "command": ["/pause", self.socket + name]}
        spec = {"nodeName": node, "containers": [container]}
        with self.call(f"{PODS}?watch=1&fieldSelector=metadata.name={name}") as watch:
            self.call(PODS, {"metadata": {"name": name, "labels": {"app": name}}, "spec": spec}).read()
            states = (json.loads(line)["object"]["status"] for line in watch)
            return str(next(state["podIP"] for state in states if state["phase"] == "Running"))

    def pod(self, name: str, node: str = "first") -> Pod:
        address = self.run(name, node)
        command = f"/pause\0{self.socket}{name}\0"
        return Pod(next(pid for pid in descendants() if Path(f"/proc/{pid}/cmdline").read_text() == command), address)

    def start_time(self) -> float:
        # The work that follows the previous start must not delay this one.
        time.sleep(0.1)
        name = f"idle-{next(self.numbers)}"
        start = time.monotonic()
        self.run(name)
        with self.call(f"{PODS}/{name}/log?follow=1") as log:
            return (float(log.readline()) - start) * 1e3

    def service(self, name: str, addresses: list[str], numbers: tuple[int, ...] = (80,)) -> str:
        """Creates a Service with these endpoints, and returns its ClusterIP."""
        ports = [{"name": f"port-{port}", "port": port} for port in numbers]
        metadata = {"name": name, "labels": {"kubernetes.io/service-name": name}}
        endpoints = [{"addresses": [address], "nodeName": "first"} for address in addresses]
        members = {"metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints}
        self.call("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", members).read()
        created = self.call("/api/v1/namespaces/default/services", {"metadata": metadata, "spec": {"ports": ports}})
        return str(json.load(created)["spec"]["clusterIP"])

    def service_time(self, client: Pod, server: Pod) -> float:
        time.sleep(0.2)
        start = time.monotonic()
        address = self.service(f"new-{next(self.numbers)}", [server.address])
        while not client.reaches(address):
            if time.monotonic() > start + TIMEOUT:
                raise TimeoutError(f"the Service at {address} does not respond")
            time.sleep(0.001)
        return (time.monotonic() - start) * 1e3

    def policy(self, number: int) -> None:
        """Creates one of 1,000 policies. The last ten select the server, and only the last one opens its port."""
        selected = "server" if number >= 990 else f"idle-{number % STARTS}"
        peer = {"podSelector": {"matchLabels": {"app": "client"}}}
        rule = {"from": [peer], "ports": [{"port": 80 if number == 999 else 10_000 + 2 * number}]}
        spec = {"podSelector": {"matchLabels": {"app": selected}}, "ingress": [rule]}
        policy = {"metadata": {"name": f"policy-{number:03}"}, "spec": spec}
        self.call("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", policy).read()


def link(host: Host, device: str, peer: Host, address: str) -> Pod:
    """Joins two hosts by veth. The peer's end has the address, and a default route to `.1` of its network."""
    host.run("ip", "link", "add", device, "up", "type", "veth", "peer", "name", "eth0", "netns", str(peer.holder.pid))
    peer.run("sh", "-ec", f"ip address add {address}/24 dev eth0; ip link set eth0 up")
    peer.run("ip", "route", "add", "default", "via", f"{address.rpartition('.')[0]}.1")
    return Pod(peer.holder.pid, address)


class Benchmark:
    def __init__(self, stack: ExitStack, directory: Path, options: argparse.Namespace) -> None:
        self.stack = stack
        self.directory = directory
        self.options = options
        # A copy shares no pages with other clusters of this machine.
        shutil.copy(options.steer, directory / "steer")
        (directory / "client").write_bytes(images.compiled(CLIENT).content or b"")
        (directory / "client").chmod(0o755)
        (directory / "nginx.conf").write_text(NGINX)
        pause = images.compiled(START_TIME + images.PAUSE)
        Registry(directory / "registry").add("pause:1", [layer({"pause": pause})])

    def serve(self, pod: Pod) -> Pod:
        root = self.options.tools / "sysroot"
        libraries = ":".join(str(root / folder) for folder in images.LIBRARIES)
        nginx = (root / images.LIBRARIES[0] / "ld-linux-x86-64.so.2", "--library-path", libraries)
        for words in ((*nginx, root / "usr/sbin/nginx", "-p", self.directory, "-c", "nginx.conf"), ("iperf3", "-s")):
            process = subprocess.Popen(pod.command(*words), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            self.stack.callback(stop, process)
        wait(lambda: pod.reaches("127.0.0.1"), "nginx does not start")
        return pod

    def cost(self, load: str, client: Pod, address: str) -> float:
        """Returns the CPU time for a unit of the load."""
        size, _, factor = LOADS[load]
        amount = max(1, int(size * self.options.scale) // 16) * 16
        words: list[str | Path] = [self.directory / "client", address, str(amount), load]
        if load == "byte":
            words = ["iperf3", f"--client={address}", f"--bytes={amount}"]
        pids = descendants()
        before = cpu_seconds(pids)
        # A round takes seconds. One that stalls fails, since its CPU time would not show that.
        subprocess.run(client.command(*words), check=True, stdout=subprocess.DEVNULL, timeout=30)
        return (cpu_seconds(pids) - before) / amount * factor

    def memory(self, network: str) -> float:
        """Returns the proportional set size of an idle server with one node and its helpers, in MiB."""
        with ExitStack() as stack:
            host = Host(stack, self.directory / f"idle-{network}", "first")
            others = descendants()
            flags = ("--config=/dev/null", f"--data-dir={host.directory / 'data'}", f"--pod-network={network}")
            user = host.drop_root() if self.options.without_root else []
            host.start_until("ready: ", "steer", *user, self.directory / "steer", "up", *flags)
            time.sleep(3)
            summaries = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in descendants() - others)
            return sum(int(summary.split("\nPss:")[1].split()[0]) for summary in summaries) / 1024

    def outside(self, host: Host) -> None:
        self.serve(link(host, "outside", Host(self.stack, host.directory, "outside"), OUTSIDE))
        host.run("ip", "address", "add", "198.51.100.1/24", "dev", "outside")

    def bridges(self) -> list[Pod]:
        """Builds two hosts with bridges and VXLAN. Returns a client, a server beside it, and one on the other host."""
        nodes = [Host(self.stack, self.directory, f"bridge-{index}") for index in (0, 1)]
        link(nodes[0], "eth0", nodes[1], ADDRESSES[1])
        nodes[0].run("ip", "address", "add", f"{ADDRESSES[0]}/24", "dev", "eth0")
        for index, node in enumerate(nodes):
            script = f"""cd /proc/sys/net; echo 1 > ipv4/ip_forward; echo 1 > bridge/bridge-nf-call-iptables
                ip link add pods up type bridge; ip address add 10.1.{index}.1/24 dev pods
                ip link add tunnel up type vxlan id 1 remote {ADDRESSES[1 - index]} dstport 4789 dev eth0
                ip address add 10.1.{index}.0/32 dev tunnel
                ip route add 10.1.{1 - index}.0/24 via 10.1.{1 - index}.0 dev tunnel onlink"""
            node.run("sh", "-ec", script)
            node.run("nft", NAT)
        self.outside(nodes[0])
        pods = []
        for index, name, address in ((0, "client", "10.1.0.2"), (0, "server", "10.1.0.3"), (1, "remote", "10.1.1.2")):
            pods.append(link(nodes[index], name, Host(self.stack, nodes[index].directory, name), address))
            nodes[index].run("ip", "link", "set", name, "master", "pods")
        return pods

    def traffic(self, site: Site, client: Pod, server: Pod) -> None:
        kernel_client, kernel_server, kernel_remote = self.bridges()
        self.serve(kernel_server)
        self.serve(kernel_remote)
        self.outside(site.host)
        remote = self.serve(site.pod("remote", "second")).address
        service = site.service("server", [server.address], (80, IPERF_PORT))
        heading("CPU of the whole path", "Routed", "Kernel", "Ratio")
        for name, ours, kernel, loads in (
            ("pod to Service; bridge with DNAT", service, BRIDGE_SERVICE, tuple(LOADS)),
            ("pod to outside; NAT", OUTSIDE, OUTSIDE, ("byte", "connection")),
            ("between hosts; unencrypted VXLAN", remote, kernel_remote.address, ("byte", "request")),
        ):
            wait(partial(client.reaches, ours), f"{name}: no response through the router")
            wait(partial(kernel_client.reaches, kernel), f"{name}: no response through the bridge")
            for load in loads:
                sides = (partial(self.cost, load, client, ours), partial(self.cost, load, kernel_client, kernel))
                compare(f"{name}: per {load}", LOADS[load][1], *sides, rounds=21)

    def run(self) -> None:
        # First, while no other process maps the binary.
        memory = [partial(float, self.memory(network)) for network in ("routed", "shim")]
        site = Site(self.stack, self.directory / "routed", self.options, "routed")
        client = site.pod("client")
        server = self.serve(site.pod("server"))
        self.traffic(site, client, server)

        heading("Measurement", "Routed", "Shim", "Ratio or difference")
        compare("idle `steer up` with its helpers (PSS)", "MiB", *memory, rounds=1)
        with ExitStack() as stack:
            shim = Site(stack, self.directory / "shim", self.options, "shim")
            shim_client = shim.pod("client")
            self.outside(shim.host)
            wait(partial(shim_client.reaches, OUTSIDE), "no response through the shim")
            for load in ("byte", "connection"):
                sides = (partial(self.cost, load, pod, OUTSIDE) for pod in (client, shim_client))
                compare(f"pod to outside: CPU per {load}", LOADS[load][1], *sides)
            name = "a pod is created → its program runs"
            compare(name, "ms", site.start_time, shim.start_time, rounds=STARTS, is_difference=True)

        self.large_cluster(site, client, server)

    def large_cluster(self, site: Site, client: Pod, server: Pod) -> None:
        """Adds policies and then Services to a cluster, and compares it with one that has neither."""
        empty = Site(self.stack, self.directory / "empty", self.options, "routed")
        other_client = empty.pod("client")
        other_server = self.serve(empty.pod("server"))
        heading("Measurement", "With them", "Without", "Ratio or difference")
        # The difference is small, so it takes many short rounds, and one core: wake-ups across cores vary far more.
        cores = os.sched_getaffinity(0)
        servers = [pid for pid in descendants() if b"nginx.conf" in Path(f"/proc/{pid}/cmdline").read_bytes()]
        for pid in (0, *servers):
            os.sched_setaffinity(pid, {min(cores)})
        ours = partial(client.connection_time, server.address)
        other = partial(other_client.connection_time, other_server.address)
        # The clusters also differ in their pods.
        before = compare("before the policies: CPU per connection", "µs", ours, other, rounds=1001, is_difference=True)
        threads = self.stack.enter_context(ThreadPoolExecutor(16))
        list(threads.map(site.policy, range(999)))
        site.policy(999)
        reaches = partial(client.reaches, server.address)
        wait(lambda: not reaches(IPERF_PORT) and reaches(80), "the policies are not enforced")
        name = "1,000 policies, 10 on the server: CPU per connection, less that difference"
        compare(name, "µs", lambda: ours() - before, other, rounds=1001, is_difference=True)
        os.sched_setaffinity(0, cores)

        pods = json.load(site.call(PODS))["items"]
        addresses = [pod["status"]["podIP"] for pod in pods if pod["metadata"]["name"].startswith("idle-")][:10]
        # The range of ClusterIPs has 4,096 addresses.
        names = [f"service-{number}" for number in range(int(4000 * self.options.scale))]
        list(threads.map(partial(site.service, addresses=addresses), names))
        sides = (partial(site.service_time, client, server), partial(empty.service_time, other_client, other_server))
        # Waits until the node has caught up.
        sides[0]()
        compare(f"{len(names):,} Services of 10 endpoints: a new one responds", "ms", *sides, rounds=9)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steer", type=Path, required=True, help="the binary")
    tools = Path(__file__).resolve().parents[2] / "target/tools/conformance"
    parser.add_argument(
        "--tools", type=Path, default=tools, help="the tools that `cargo xtask suite conformance` prepares"
    )
    parser.add_argument("--scale", type=float, default=1, help="factor for the traffic and the number of Services")
    parser.add_argument("--without-root", action="store_true", help="run steer as the user nobody")
    options = parser.parse_args()
    options.tools = options.tools.resolve()
    if os.geteuid() != 0:
        sys.exit("the benchmark creates network namespaces: run it as root")
    # Unwinds the stack, which stops the clusters.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    LIBC.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    # Stays after a failure, for its logs.
    directory = Path(tempfile.mkdtemp(prefix="network-costs-"))
    directory.chmod(0o755)
    with ExitStack() as stack:
        stack.callback(clean_up, directory, node_cgroups())
        Benchmark(stack, directory, options).run()
    shutil.rmtree(directory)
    print("\nMedians of alternating rounds, with the range of three rounds, or the quartiles of more.")


if __name__ == "__main__":
    main()
