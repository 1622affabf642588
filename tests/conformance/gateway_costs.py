"""Measures the gateway beside nginx, and prints the tables for `docs/benchmarks.md`.

It needs root, nginx, h2load, wrk and openssl. Both proxies have one thread, and forward to one nginx on loopback.
"""

import argparse
import base64
import http.client
import json
import os
import re
import shutil
import ssl
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from pathlib import Path

from cluster import Host, prepare, wait
from network_costs import CLONE_NEWNET, LIBC, PR_SET_CHILD_SUBREAPER, compare, descendants, heading

BACKEND = "127.200.0.1"
INGRESSES = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
ROUTES = 5000
# Many short rounds, since the speed of a virtual machine changes within seconds.
ROUNDS = 101
REQUESTS = 20_000
# The core of the proxies, and that of client and backend. Otherwise the CPU time depends on who shares a core.
CORES = (min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0)))
NGINX = """
daemon off; master_process off; user root; pid %s.pid; error_log stderr; events {}
http { access_log off; keepalive_requests 100000000; %s
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .; }
"""
SERVER = f"server {{ listen {BACKEND}:8080; return 200 ok; }}"
PEER = f"""upstream web {{ server {BACKEND}:8080; keepalive 64; keepalive_requests 100000000; }}
server {{ listen 8080; listen 8443 ssl; ssl_protocols TLSv1.3; ssl_certificate tls.crt; ssl_certificate_key tls.key;
  location / {{ proxy_pass http://web; proxy_http_version 1.1; proxy_set_header Connection "";
    proxy_set_header Host $http_host; proxy_set_header X-Forwarded-Host $http_host;
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Port $server_port; }} }}
""".replace("listen 8", "listen 127.0.0.1:8")


def ingress(name: str, service: str, prefix: str = "") -> dict[str, object]:
    backend = {"service": {"name": service, "port": {"number": 8080}}}
    rule = {"host": f"{name}.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
    settings = {"ssl-redirect": "false"} | ({"x-forwarded-prefix": prefix} if prefix else {})
    metadata = {"name": name, "annotations": {f"nginx.ingress.kubernetes.io/{key}": settings[key] for key in settings}}
    return {"metadata": metadata, "spec": {"rules": [rule], "tls": [] if name[0] == "n" else [{"secretName": "tls"}]}}


def wrk(url: str, host: str, seconds: int) -> str:
    words = ["wrk", "-t1", "-c16", f"-d{seconds}", "--latency", "--timeout=10", f"-HHost: {host}.example", url]
    return subprocess.check_output(words, text=True)


def responses(report: str) -> int:
    """Returns the number of responses in a report of wrk, which must have no failures."""
    if "Non-2xx" in report or "Socket errors" in report:
        raise RuntimeError(report)
    return int(re.findall(r"(\d+) requests in", report)[0])


def load(pid: int, url: str, latencies: list[float]) -> float:
    """Returns the CPU time of a proxy for a request, and adds the 99th percentile of the latency, in microseconds."""
    before = time.clock_gettime(~pid << 3 | 2)
    with tempfile.NamedTemporaryFile("r") as log:
        # In short rounds, the percentiles of wrk show how long its own first handshake takes.
        words = ["h2load", "--h1", "-c16", f"-n{REQUESTS}", "-H:authority: web.example", f"--log-file={log.name}", url]
        subprocess.run(["taskset", "--cpu-list", str(CORES[1]), *words], check=True, stdout=subprocess.DEVNULL)
        cpu = (time.clock_gettime(~pid << 3 | 2) - before) / REQUESTS * 1e6
        durations = [int(duration) for _, status, duration in map(str.split, log) if status == "200"]
    if len(durations) != REQUESTS:
        raise RuntimeError(f"{url} has served {len(durations)} of {REQUESTS} requests")
    latencies.append(statistics.quantiles(durations, n=100)[-1])
    return cpu


class Site:
    """`steer up` on a host of its own, into whose network this process moves."""

    def __init__(self, stack: ExitStack, directory: Path, steer: Path) -> None:
        self.host = Host(stack, directory, "first")
        self.steer = steer
        self.data = self.host.directory / "data"
        with Path(f"/proc/{self.host.holder.pid}/ns/net").open() as namespace:
            LIBC.setns(namespace.fileno(), CLONE_NEWNET)
        stack.callback(self.host.run, steer, "down", f"--data-dir={self.data}")
        self.start()
        user = dict(re.findall(r"client-(\w+)-data: (\S+)", (self.data / "kubeconfig").read_text()))
        (directory / "user.pem").write_bytes(b"\n".join(map(base64.b64decode, user.values())))
        self.tls = ssl.create_default_context(cafile=self.data / "ca.crt")
        self.tls.load_cert_chain(directory / "user.pem")
        self.api = http.client.HTTPSConnection("127.0.0.1", 6443, context=self.tls)
        self.last_use = 0.0

    def start(self) -> None:
        self.server = self.host.start("steer", self.steer, "up", "--config=/dev/null", f"--data-dir={self.data}")
        wait(lambda: "ready: " in (self.host.directory / "steer.log").read_text(), "steer does not start")

    def apply(self, path: str, kind: str, body: dict[str, object]) -> None:
        version = "/".join(path.split("/namespaces")[0].split("/")[2:])
        data = json.dumps({"apiVersion": version, "kind": kind, **body})
        url = f"{path}/{json.loads(data)['metadata']['name']}?fieldManager=benchmark"
        # The server may have closed an idle connection.
        if time.monotonic() > self.last_use + 0.5:
            self.api.close()
        self.api.request("PATCH", url, data, {"Content-Type": "application/apply-patch+yaml"})
        response = self.api.getresponse()
        text = response.read()
        self.last_use = time.monotonic()
        if response.status >= 300:
            raise RuntimeError(f"{url}: {text.decode()}")

    def renew(self, directory: Path) -> None:
        """Gives the Secret `tls` a new certificate."""
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "tls.key")
        words = ["openssl", "req", "-x509", "-subj", "/CN=web", *key, "-out", "tls.crt"]
        subprocess.run(words, cwd=directory, check=True, capture_output=True)
        data = {name: (directory / name).read_text() for name in ("tls.crt", "tls.key")}
        self.apply("/api/v1/namespaces/default/secrets", "Secret", {"metadata": {"name": "tls"}, "stringData": data})

    def roll(self, version: int) -> None:
        container = {"name": "web", "command": ["steer", "example", "http", "--port=8080", f"--version={version}"]}
        pod = {"runtimeClassName": "process", "containers": [container]}
        template = {"metadata": {"labels": {"app": "pods"}}, "spec": pod}
        spec = {"replicas": 3, "selector": {"matchLabels": {"app": "pods"}}, "template": template}
        path = "/apis/apps/v1/namespaces/default/deployments"
        self.apply(path, "Deployment", {"metadata": {"name": "pods"}, "spec": spec})

    def serves(self, name: str) -> bool:
        connection = http.client.HTTPConnection("127.0.0.1")
        with suppress(OSError):
            connection.request("GET", "/", headers={"Host": f"{name}.example"})
            return connection.getresponse().status == 200
        return False

    def route_time(self, numbers: Iterator[int]) -> float:
        """Returns the milliseconds from the request that creates an Ingress to its first response."""
        time.sleep(0.1)
        name = f"n{next(numbers)}"
        start = time.monotonic()
        self.apply(INGRESSES, "Ingress", ingress(name, "web"))
        while not self.serves(name):
            time.sleep(0.0002)
        return (time.monotonic() - start) * 1e3


def process(name: str) -> int:
    return next(pid for pid in descendants() if Path(f"/proc/{pid}/comm").read_text().strip() == name)


def memory(pid: int) -> float:
    return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6


def routes(site: Site) -> None:
    numbers = count()
    pids = (process("steer-network"), site.server.pid)
    few = statistics.median(site.route_time(numbers) for _ in range(21))
    before = list(map(memory, pids))
    for _ in range(ROUTES):
        site.apply(INGRESSES, "Ingress", ingress(f"n{next(numbers)}", "web"))
    many = statistics.median(site.route_time(numbers) for _ in range(21))
    own, server = (memory(pid) - start for pid, start in zip(pids, before, strict=True))
    print(f"\na new route responds after {few:.1f} ms, and beside {ROUTES} others after {many:.1f} ms")
    print(f"{ROUTES} routes take {own:.1f} MB in the gateway, and {server:.1f} MB in the server with their history")


def changes(site: Site, directory: Path) -> None:
    """Changes routes 100 times a second under load, with rollouts, new certificates and a crash."""
    with ThreadPoolExecutor() as threads:
        loads = [threads.submit(wrk, f"{scheme}://127.0.0.1", "pods", 20) for scheme in ("http", "https")]
        start = time.monotonic()
        number = 0
        events = [2, 7, 12]
        while not loads[0].done():
            number += 1
            site.apply(INGRESSES, "Ingress", ingress("pods", "pods", str(number)))
            if events and time.monotonic() > start + events[0]:
                if events.pop(0) == 7:
                    site.server.kill()
                    site.server.wait()
                    site.start()
                site.roll(number)
                site.renew(directory)
            time.sleep(max(0, start + number / 100 - time.monotonic()))
    total = sum(responses(load.result()) for load in loads)
    print(f"{total} requests and no failure during {number} changes in 20 s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steer", type=Path, required=True, help="the binary")
    steer = parser.parse_args().steer.resolve()
    # Stays after a failure, for its logs.
    directory = Path(tempfile.mkdtemp(prefix="gateway-costs-"))
    prepare(directory)
    LIBC.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    with ExitStack() as stack:
        site = Site(stack, directory, steer)
        site.renew(directory)
        for name, settings, core in (("server", SERVER, CORES[1]), ("peer", PEER, CORES[0])):
            (directory / name).write_text(NGINX % (name, settings))
            peer = site.host.start(name, "taskset", "--cpu-list", str(core), "nginx", "-p", directory, "-c", name)
        ports = [{"port": 8080}]
        services = "/api/v1/namespaces/default/services"
        site.apply(services, "Service", {"metadata": {"name": "web"}, "spec": {"ports": ports}})
        site.apply(
            services, "Service", {"metadata": {"name": "pods"}, "spec": {"ports": ports, "selector": {"app": "pods"}}}
        )
        metadata = {"name": "web", "labels": {"kubernetes.io/service-name": "web"}}
        members = {"addressType": "IPv4", "ports": ports, "endpoints": [{"addresses": [BACKEND]}]}
        path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
        site.apply(path, "EndpointSlice", {"metadata": metadata, **members})
        site.roll(0)
        for name in ("web", "pods"):
            site.apply(INGRESSES, "Ingress", ingress(name, name))
            wait(partial(site.serves, name), f"the Ingress {name} does not respond")
        # wrk sends no server name for an address.
        default = {
            "defaultBackend": {"service": {"name": "web", "port": {"number": 8080}}},
            "tls": [{"secretName": "tls"}],
        }
        site.apply(INGRESSES, "Ingress", {"metadata": {"name": "default"}, "spec": default})
        # Without another address, h2load takes the host for one without IPv4.
        site.host.run("ip", "address", "add", "127.0.0.2/8", "dev", "lo")
        for thread in Path(f"/proc/{process('steer-network')}/task").iterdir():
            os.sched_setaffinity(int(thread.name), CORES[:1])
        heading("16 connections", "Gateway", "nginx", "Ratio")
        for scheme, port in (("http", 8080), ("https", 8443)):
            latencies: tuple[list[float], list[float]] = ([], [])
            own = partial(load, process("steer-network"), f"{scheme}://127.0.0.1", latencies[0])
            other = partial(load, peer.pid, f"{scheme}://127.0.0.1:{port}", latencies[1])
            compare(f"{scheme}: CPU per request", "µs", own, other, rounds=ROUNDS)
            compare(f"{scheme}: p99", "µs", latencies[0].pop, latencies[1].pop, rounds=ROUNDS)
        changes(site, directory)
        site.apply(INGRESSES, "Ingress", {"metadata": {"name": "default"}, "spec": ingress("default", "web")["spec"]})
        wait(
            lambda: sum("network" in Path(f"/proc/{pid}/comm").read_text() for pid in descendants()) == 1, "no handover"
        )
        routes(site)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
