"""Gives the hosts of a guide Debian's buildah, which takes base images from the mirror with the stock images.

`STEERSMAN_BUILDAH` names the directory with the unpacked package. It has no container runtime, so `RUN` fails.
"""

import json
import os
import re
from pathlib import Path

from cluster import Host
from stock_images import LIBRARIES

# A guide gets the builder by showing a Dockerfile.
REQUEST = re.compile(r"^FROM ", re.MULTILINE)
# Only this program gets the unpacked libraries. The `vfs` driver copies all files at each step, but
# the images are small, and buildah's overlay driver does not work without root on every kernel.
PROGRAM = """#!/bin/sh
LD_LIBRARY_PATH='{root}/usr/{libraries}' STORAGE_DRIVER=vfs exec '{root}/usr/bin/buildah' "$@"
"""
REGISTRIES = """[[registry]]
location = "docker.io"
mirror = [{{location = "{mirror}", insecure = true}}]
"""
POLICY = {"default": [{"type": "insecureAcceptAnything"}]}


def install(host: Host, programs: Path, mirror: str) -> None:
    """Puts `buildah` into the directory `programs`, and makes it the builder of a host. It needs `overlay_etc`."""
    program = programs / "buildah"
    program.write_text(PROGRAM.format(root=os.environ["STEERSMAN_BUILDAH"], libraries=LIBRARIES))
    program.chmod(0o755)
    for name, text in {"registries.conf": REGISTRIES.format(mirror=mirror), "policy.json": json.dumps(POLICY)}.items():
        file = host.directory.resolve() / name
        file.write_text(text)
        host.run("install", "-D", "--mode=644", file, f"/etc/containers/{name}")
    # A docker or podman of this machine would come first.
    host.environment["STEER_BUILDER"] = "buildah"
