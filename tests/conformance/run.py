"""Runs tests of Kubernetes' e2e suite against `steer up` with real containers: see `cargo xtask suite conformance`."""

import argparse
import json
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import drivers
import images
import specs
from cluster import REGISTRY, Cluster, SimulatedCluster, prepare
from enclosure import enclose

# Clusters for the tests that need one to themselves. They run beside the cluster of all other tests.
SERIAL_CLUSTERS = 3
# The suite puts its namespaces under Pod Security, and their pods pull from the node itself only if it is listed.
FLAGS = (f"--insecure-registry={REGISTRY}",)
# The suite's names of its registries, and their paths in the local one. None keeps its public default.
REPOSITORIES = {
    "buildImageRegistry": "/absent",
    "cloudProviderGcpRegistry": "/absent",
    "dockerLibraryRegistry": "/absent",
    "gcAuthenticatedRegistry": "/absent",
    "gcEtcdRegistry": "",
    "gcRegistry": "",
    "invalidRegistry": "/absent",
    "privateRegistry": "/absent",
    "promoterE2eRegistry": "/e2e-test-images",
    "sigStorageRegistry": "/sig-storage",
}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask suite conformance", description=__doc__)
    parser.add_argument("--hosts", type=int, choices=(1, 2), default=1, help="hosts of the two nodes")
    parser.add_argument("--pod-network", choices=("shim", "routed"), default="routed", help="as for steer")
    parser.add_argument("--test-cluster", action="store_true", help="test steer test-cluster, by the list simulated")
    parser.add_argument("--list", action="append", help="conformance (default), node, csi, …; can be repeated")
    parser.add_argument("--filter", action="append", metavar="TEXT", help="part of a name; can be repeated")
    parser.add_argument("--processes", type=int, default=10, help="tests that share a cluster at once")
    parser.add_argument("--kubernetes-version", required=True, help="of the suite; the default is the latest")
    # Set by xtask: the directories with `sysroot`, with the programs of Kubernetes and for results, and the binary.
    for name in ("--tools", "--programs", "--output", "--steer"):
        parser.add_argument(name, type=Path, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def select(options: argparse.Namespace) -> list[str]:
    """Returns the names of the tests to run."""
    lists = specs.lists(options.programs / "e2e.test", options.output / "dry-run.json")
    names = []
    for name in options.list or ["simulated" if options.test_cluster else "conformance"]:
        if name not in lists:
            sizes = ", ".join(f"{known} ({len(tests)})" for known, tests in sorted(lists.items()))
            sys.exit(f"there is no list {name}: choose from {sizes}")
        names += [test for test in lists[name] if any(text in test for text in options.filter or [""])]
    return names or sys.exit("no test matches the filter")


def start_tests(
    cluster: Cluster | SimulatedCluster, names: list[str], processes: int, programs: Path
) -> subprocess.Popen[bytes]:
    """Starts Ginkgo, which writes `report.json` to the directory of the cluster."""
    repositories = cluster.directory / "repositories.yaml"
    repositories.write_text(json.dumps({name: REGISTRY + path for name, path in REPOSITORIES.items()}))
    return cluster.first.start(
        "tests",
        *("env", f"KUBE_TEST_REPO_LIST={repositories}", programs / "ginkgo"),
        *(f"--procs={min(processes, len(names))}", "--no-color", "--silence-skips", "-v", "--timeout=3h"),
        *(f"--output-dir={cluster.directory}", "--json-report=report.json"),
        *(f"--focus={pattern}" for pattern in specs.patterns(names)),
        *(programs / "e2e.test", "--", f"-kubeconfig={cluster.kubeconfig}", "-provider=skeleton"),
        *("-num-nodes=2", "-disable-log-dump"),
    )


def report(shares: dict[Path, list[str]]) -> bool:
    """Prints the failures and the counts by SIG, and returns whether all tests have passed."""
    passed: Counter[str] = Counter()
    total: Counter[str] = Counter()
    for directory, names in shares.items():
        file = directory / "report.json"
        results = {spec.name: spec for spec in specs.read(file)} if file.exists() else {}
        for name in names:
            result = results.get(name)
            # The suite has each of these tests for every driver, and finds out while it runs whether one applies.
            if result and result.state == "skipped" and "[Driver:" in name and result.failure:
                print(f"{name}\n    not counted: {result.failure}")
                continue
            total[specs.group(name)] += 1
            if result and result.state == "passed":
                passed[specs.group(name)] += 1
            else:
                reason = f"{result.state}: {result.failure}" if result else "no result"
                print(f"{name}\n    {reason}\n    logs are in {directory}")
    for group in sorted(total):
        print(f"{group:16} {passed[group]:3} of {total[group]:3}")
    print(f"{passed.total()} passed, {total.total() - passed.total()} failed")
    return passed == total


def main() -> None:
    options = arguments()
    has_drivers = "csi" in (options.list or [])
    if has_drivers and (options.test_cluster or options.hosts != 2):
        sys.exit("the list csi needs --hosts 2: a host has only one /var/lib/kubelet")
    prepare(options.output)
    names = select(options)
    registry = options.output / "registry"
    module = Path(__file__).with_name("kubernetes") / options.kubernetes_version
    images.write_all(options.tools / "sysroot", options.programs, module, registry)
    built = options.tools / "csi"
    if has_drivers:
        drivers.build(built)
        suite_registry = images.SuiteRegistry(registry, options.programs / "e2e.test")
        drivers.write_images(suite_registry, options.tools / "sysroot", built)

    serial = [name for name in names if "[Serial]" in name]
    shares = {options.output / f"serial-{index}": serial[index::SERIAL_CLUSTERS] for index in range(SERIAL_CLUSTERS)}
    shares[options.output / "parallel"] = [name for name in names if name not in serial]
    shares = {directory: share for directory, share in shares.items() if share}
    print(f"-- running {len(names)} tests; logs are in {options.output}", flush=True)
    enclose()
    with ExitStack() as stack:
        runs = []
        for directory, share in shares.items():
            cluster = (
                SimulatedCluster(stack, directory, options.steer, options.kubernetes_version)
                if options.test_cluster
                else Cluster(stack, directory, options, registry, flags=FLAGS)
            )
            if has_drivers:
                drivers.start_snapshot_controller(cluster.first, built)
            processes = 1 if share[0] in serial else options.processes
            runs.append(start_tests(cluster, share, processes, options.programs))
        for run in runs:
            run.wait()
    sys.exit(0 if report(shares) else 1)


if __name__ == "__main__":
    main()
