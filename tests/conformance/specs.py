"""The tests of the e2e suite, as Ginkgo reports them, and the lists to choose from."""

import json
import re
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

# The wider lists leave out tests that need a cloud, a feature gate, a storage driver or much time,
TAGS = r"\[(Feature:|FeatureGate:|Flaky|Disruptive|Serial|Slow|Driver:|Provider:|Alpha|Beta|Privileged)"
NAMES = r"kube-proxy|KubeProxy|SCTP|NFS|ExternalIP when|GlusterFS"
# and those that run commands on the host, need images without a stand-in, or scrape components of Kubernetes.
FILES = (
    r"^(dra|windows|instrumentation|cloud)/|volumes-local|host_path_type|volume_metrics|flexvolume"
    r"|local_volume|volume_provisioning|^node/(kubelet|apparmor|crictl|ssh)\.go|node_authn"
    r"|dns_configmap"
)
# The list `csi` has the tests of the mock and host-path drivers, and of mount propagation. It admits these tags,
CSI_TAGS = r"\[(Driver: csi-hostpath|Feature:VolumeSnapshotDataSource|Slow|Serial)\]"
# and leaves out the tests that need block devices, a populator or the metrics of a sidecar, and those of performance.
CSI_NAMES = r"block volmode|different volume mode|any volume data source|Controller metrics|stress|performance"
NEEDS_IMAGES = Path(__file__).with_name("needs_images.txt")


@dataclass(frozen=True)
class Spec:
    name: str
    file: str
    state: str
    failure: str


def read(report: Path) -> list[Spec]:
    """Returns the tests in a JSON report of Ginkgo."""
    found = []
    for spec in json.loads(report.read_text())[0]["SpecReports"] or []:
        if spec["LeafNodeType"] == "It":
            texts = [*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]
            file = spec["LeafNodeLocation"]["FileName"].split("/test/e2e/")[-1]
            failure = " ".join(spec.get("Failure", {}).get("Message", "").split())
            found.append(Spec(" ".join(filter(None, texts)), file, spec["State"], failure[:400]))
    return found


def patterns(names: list[str]) -> list[str]:
    """Returns the regular expressions with which Ginkgo selects exactly these tests.

    It matches each with all 7,000 names in every process, so they are few. Linux limits the length of an argument.
    """
    quoted = [rf"\Q{name}\E" for name in sorted(names)]
    return [f"^Kubernetes e2e suite ({'|'.join(quoted[at : at + 200])})$" for at in range(0, len(quoted), 200)]


def group(name: str) -> str:
    """Returns the SIG that owns a test."""
    return name.removeprefix("[sig-").split("]")[0]


def list_of(spec: Spec) -> str | None:
    """Returns the main list that has a test, if any."""
    if "[Conformance]" in spec.name:
        return "conformance"
    if "[Driver: csi-hostpath]" in spec.name or re.search("csimock/|mount_propagation", spec.file):
        is_left_out = re.search(TAGS, re.sub(CSI_TAGS, "", spec.name)) or re.search(CSI_NAMES, spec.name)
        return None if is_left_out else "csi"
    if re.search(NAMES, spec.name) or re.search(FILES, spec.file):
        return None
    if "netpol/network_policy.go" in spec.file:
        return None if re.search(TAGS, spec.name.replace("[Feature:NetworkPolicy]", "")) else "network-policy"
    if re.search(TAGS, spec.name):
        return None
    return "node-conformance" if "[NodeConformance]" in spec.name else group(spec.name)


def needs_images(spec: Spec) -> bool:
    """Returns whether the last line of `needs_images.txt` that matches the name or the file has no `!`."""
    lines = [line for line in NEEDS_IMAGES.read_text().splitlines() if line and not line.startswith("#")]
    matching = [line for line in lines if any(line.lstrip("!") in text for text in (spec.name, spec.file))]
    return bool(matching) and not matching[-1].startswith("!")


def lists(suite: Path, report: Path) -> dict[str, list[str]]:
    """Returns the names of the tests in each list, from a dry run of the suite."""
    command = [str(suite), "-ginkgo.dry-run", f"-ginkgo.json-report={report}", "-kubeconfig=/dev/null"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    found = defaultdict(list)
    for spec in sorted(read(report), key=lambda spec: spec.name):
        if name := list_of(spec):
            found[name].append(spec.name)
        if name == "conformance" and not needs_images(spec):
            found["simulated"].append(spec.name)
    return dict(found)
