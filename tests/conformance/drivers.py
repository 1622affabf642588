"""The programs around CSI for the list `csi`. The module in `csi` builds the real sidecars that are Go modules, and
stand-ins for the others."""

import os
import subprocess
from pathlib import Path

from cluster import Host, wait
from images import SuiteRegistry, base_layer, file
from oci import layer

MODULE = Path(__file__).with_name("csi")
GO = {**os.environ, "CGO_ENABLED": "0", "GOWORK": "off"}
SIDECARS = ("csi-provisioner", "csi-resizer", "csi-snapshotter")
# The images that the stand-in replaces, and its program for each.
STAND_INS = {
    "csi-attacher": "attacher",
    "csi-node-driver-registrar": "registrar",
    "hostpathplugin": "driver",
    "livenessprobe": "probe",
}


def build(directory: Path) -> None:
    """Builds all programs without optimization, as `kubernetes/build.sh` does."""
    print("-- building the CSI sidecars, which takes some minutes the first time", flush=True)
    directory.mkdir(exist_ok=True)
    flags = ("-buildvcs=false", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w")
    subprocess.run(["go", "build", *flags, "-o", f"{directory}/", "tool", "./stand-in"], cwd=MODULE, env=GO, check=True)


def write_images(registry: SuiteRegistry, root: Path, built: Path) -> None:
    """Writes the images under the names and tags of the originals. `root` has Debian's packages."""
    for name in SIDECARS:
        registry.add(f"sig-storage/{name}", [layer({name: file(built / name)})], Entrypoint=[f"/{name}"])
    layers = [base_layer(root), layer({"stand-in": file(built / "stand-in")})]
    for name, program in STAND_INS.items():
        registry.add(f"sig-storage/{name}", layers, Entrypoint=["/stand-in", program])


def start_snapshot_controller(host: Host, built: Path) -> None:
    """Installs the kinds of snapshots and runs their controller, which the suite expects of a cluster."""
    locate = ["go", "list", "-m", "-f", "{{.Dir}}", "github.com/kubernetes-csi/external-snapshotter/client/v8"]
    client = Path(subprocess.check_output(locate, cwd=MODULE, env=GO, text=True).strip())
    for definition in sorted(client.glob("config/crd/snapshot.storage.k8s.io_*.yaml")):
        host.run("kubectl", "create", "--filename", definition)
    wait(lambda: "volumesnapshots" in host.run("kubectl", "api-resources"), "the kinds of snapshots are not served")
    host.start("snapshot-controller", built / "snapshot-controller", f"--kubeconfig={host.environment['KUBECONFIG']}")
