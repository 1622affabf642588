"""Runs the conformance suite of the Gateway API, and grpcurl, on two hosts: see `cargo xtask suite gateway`."""

import argparse
import json
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import images
from cluster import REGISTRY, Cluster, prepare, wait
from oci import Registry, layer

MODULE = "sigs.k8s.io/gateway-api"
PROFILES = "GATEWAY-HTTP,GATEWAY-GRPC,GATEWAY-TLS"
NAMESPACE = "gateway-conformance-infra"


def go(*words: str | Path) -> str:
    environment = {**os.environ, "CGO_ENABLED": "0", "GOWORK": "off"}
    folder = Path(__file__).parent / "gateway"
    return subprocess.check_output(["go", *words], cwd=folder, env=environment, text=True).strip()


def build(programs: Path) -> None:
    """Builds the suite, its backend and grpcurl. Without optimization, that takes a fraction of the time."""
    programs.mkdir(parents=True, exist_ok=True)
    flags = ("-buildvcs=false", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w")
    go("test", "-c", "-vet=off", *flags, "-o", programs / "gateway.test", f"{MODULE}/conformance")
    go("build", *flags, "-o", programs, "tool")


def write_images(programs: Path, suite: Path, directory: Path) -> None:
    """Writes the images that the manifests name. CoreDNS only has to run, since no test of UDP does."""
    texts = (file.read_text() for folder in ("base", "tests") for file in (suite / folder).glob("*.yaml"))
    echo = layer({"main": images.file(programs / "echo-basic")})
    idle = layer({"main": images.compiled(images.PAUSE)})
    for name in {name for text in texts for name in re.findall(r"image: registry.k8s.io/(\S+)", text)}:
        Registry(directory).add(name, [echo if "echo-basic" in name else idle], Entrypoint=["/main"])


def check_grpcurl(cluster: Cluster, programs: Path, suite: Path) -> None:
    """Calls a backend of the suite through a GRPCRoute, and through an Ingress with TLS."""
    service = {"name": "grpc-infra-backend-v1", "port": 8080}
    metadata = {"name": "grpcurl", "namespace": NAMESPACE}
    spec = {"parentRefs": [{"name": "same-namespace"}], "rules": [{"backendRefs": [service]}]}
    route = {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "GRPCRoute", "metadata": metadata, "spec": spec}
    (cluster.directory / "route.json").write_text(json.dumps(route))
    run = cluster.first.run
    run("kubectl", "apply", "-f", cluster.directory / "route.json")
    rule = "--rule=grpc.localhost/*=grpc-infra-backend-v1:8080"
    run("kubectl", "-n", NAMESPACE, "create", "ingress", "grpcurl", rule)
    address = "-o=jsonpath={.spec.clusterIP}"
    plain = run("kubectl", "-n", NAMESPACE, "get", "service", "same-namespace-steersman", address)
    secure = run("kubectl", "-n", "kube-system", "wait", "--for=create", "service/steersman-ingress", address)
    call = (programs / "grpcurl", f"-import-path={suite / 'echo-basic'}", "-proto=grpcecho.proto")
    for flags in (("-plaintext", f"{plain}:80"), ("-insecure", "-authority=grpc.localhost", f"{secure}:443")):
        command = cluster.first.command(*call, *flags, "gateway_api_conformance.echo_basic.grpcecho.GrpcEcho/Echo")

        def responds(command: list[str | Path] = command) -> bool:
            return b'"pod": "grpc-infra-backend-v1' in subprocess.run(command, capture_output=True, check=False).stdout

        wait(responds, f"no response: {command}")
    print("grpcurl: responses through a GRPCRoute and an Ingress")


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask suite gateway", description=__doc__)
    parser.add_argument("--test", default="", metavar="NAME", help="one test, such as HTTPRouteWeight")
    # Set by xtask: the directory with `sysroot`, that for results, and the binary.
    for name in ("--tools", "--output", "--steer"):
        parser.add_argument(name, type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args(namespace=argparse.Namespace(hosts=2, pod_network="routed"))
    prepare(options.output)
    programs = options.tools / "bin"
    build(programs)
    api, suite = (Path(go("list", "-m", "-f", "{{.Dir}}", name)) for name in (MODULE, f"{MODULE}/conformance"))
    write_images(programs, suite, options.output / "registry")
    report = options.output / "report.yaml"
    with ExitStack() as stack:
        mirror = f"--registry-mirror=registry.k8s.io=http://{REGISTRY}"
        cluster = Cluster(stack, options.output / "cluster", options, options.output / "registry", flags=(mirror,))
        host = cluster.first
        host.run("kubectl", "apply", "--server-side", "-f", api / "config/crd/standard")
        host.run("kubectl", "wait", "--for=create", "--for=condition=Accepted", "gatewayclass/steersman")
        print(f"-- running the suite; logs are in {host.directory}", flush=True)
        tests = host.start(
            "tests",
            *(programs / "gateway.test", "-test.v", "-test.run=TestConformance$", "-test.parallel=8"),
            *("--gateway-class=steersman", f"--conformance-profiles={PROFILES}", f"--run-test={options.test}"),
            *("--usable-address=192.0.2.2", "--unusable-address=198.51.100.1", "--cleanup-base-resources=false"),
            *(f"--report-output={report}", "--organization=Steersman", "--project=Steersman", "--version=0"),
            *("--url=https://example.com", "--contact=none"),
        )
        has_failed = tests.wait() != 0
        results = re.findall(
            r"^    --- (\w+): TestConformance/(\w+) ", (host.directory / "tests.log").read_text(), re.M
        )
        print(*(f"failed: {name}\n" for result, name in results if result == "FAIL"), sep="", end="")
        print(f"{sum(result == 'PASS' for result, _ in results)} tests passed; the report is {report}")
        if not has_failed:
            check_grpcurl(cluster, programs, suite)
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
