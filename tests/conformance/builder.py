"""A stand-in for BuildKit's official image: BusyBox, Debian's runc, and the programs in `STEERSMAN_BUILDKIT`."""

import os
from pathlib import Path

import stock_images
from cluster import Host
from oci import Entry

IMAGE = "buildkit:1"
ENVIRONMENT = {"STEERSMAN_BUILDER_IMAGE": IMAGE}


def image() -> stock_images.Image:
    programs = Path(os.environ["STEERSMAN_BUILDKIT"])
    files = {f"usr/bin/{name}": Entry((programs / name).read_bytes()) for name in ("buildkitd", "buildctl")}
    return stock_images.Image(stock_images.programs("usr/sbin/runc") | files, {})


def use_built_in(host: Host) -> None:
    """Hides this machine's builders from a host, and makes its clusters use the stand-in."""
    host.run("bash", "-ec", 'for file in $(type -ap docker podman buildah); do mount --bind /dev/null "$file"; done')
    host.environment |= ENVIRONMENT
