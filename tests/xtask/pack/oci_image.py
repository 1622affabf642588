"""The OCI image: `steer` on a few packages of Debian, in an archive that Docker and Podman load too."""

import hashlib
import io
import json
import subprocess
import tarfile
import time
from pathlib import Path, PurePosixPath

from release import Directory, Entry, File, Link, Release, compress

# A name without a registry would stand for an image of Docker Hub.
REPOSITORY = "localhost/steersman"
MEDIA_TYPE = "application/vnd.oci.image."
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# Packages have these directories at the top or below `/usr`, depending on the release of Debian.
MERGED = ("bin", "lib", "lib64", "sbin")


def write(release: Release, packages: list[Path], output: Path) -> Path:
    own: dict[str, Entry] = {"usr/bin/steer": release.program()}
    for path, file in release.licences().items():
        own[f"usr/share/doc/steersman/{path}"] = file
    layers = [release.tar(with_parents(entries)) for entries in (base(packages), own)]

    config = {
        "created": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(release.epoch)),
        "architecture": ARCHITECTURES[release.arch],
        "os": "linux",
        "config": {
            "Entrypoint": ["/usr/bin/steer"],
            "Env": ["PATH=/usr/local/bin:/usr/bin"],
            "Labels": {"org.opencontainers.image.version": release.version},
        },
        "rootfs": {"type": "layers", "diff_ids": [digest(layer) for layer in layers]},
    }
    layout = Layout()
    config_blob = json.dumps(config).encode()
    layer_blobs = [compress(layer) for layer in layers]
    manifest = {
        "schemaVersion": 2,
        "mediaType": MEDIA_TYPE + "manifest.v1+json",
        "config": layout.add_blob(config_blob, "config.v1+json"),
        "layers": [layout.add_blob(blob, "layer.v1.tar+gzip") for blob in layer_blobs],
    }
    name = f"{REPOSITORY}:{release.version}"
    descriptor = layout.add_blob(json.dumps(manifest).encode(), "manifest.v1+json")
    descriptor["annotations"] = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}
    layout.add_json("oci-layout", {"imageLayoutVersion": "1.0.0"})
    layout.add_json("index.json", {"schemaVersion": 2, "manifests": [descriptor]})
    # Docker reads only this file, unless it keeps its images in containerd.
    docker = {"Config": blob_path(config_blob), "RepoTags": [name], "Layers": [blob_path(it) for it in layer_blobs]}
    layout.add_json("manifest.json", [docker])

    archive = output / f"steersman-{release.version}-{release.arch}-image.tar"
    archive.write_bytes(release.tar(with_parents(layout.files)))
    return archive


class Layout:
    """The files of an OCI image layout."""

    def __init__(self) -> None:
        self.files: dict[str, Entry] = {}

    def add_blob(self, data: bytes, kind: str) -> dict[str, object]:
        """Stores data, and returns its descriptor."""
        self.files[blob_path(data)] = File(data)
        return {"mediaType": MEDIA_TYPE + kind, "digest": digest(data), "size": len(data)}

    def add_json(self, path: str, value: object) -> None:
        self.files[path] = File(json.dumps(value).encode())


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def blob_path(data: bytes) -> str:
    return "blobs/" + digest(data).replace(":", "/")


def with_parents(entries: dict[str, Entry]) -> dict[str, Entry]:
    parents = {str(parent): Directory() for path in entries for parent in PurePosixPath(path).parents[:-1]}
    return {**parents, **entries}


def base(packages: list[Path]) -> dict[str, Entry]:
    """Returns the files below `steer`: its libraries, and a shell for the scripts of CI jobs."""
    entries: dict[str, Entry] = {
        "etc/group": File(b"root:x:0:\n"),
        "etc/passwd": File(b"root:x:0:0::/root:/bin/sh\n"),
        "root": Directory(0o700),
        "tmp": Directory(0o1777),
        # The shell of Debian's static BusyBox runs the other applets without links.
        "usr/bin/sh": Link("busybox"),
    }
    for name in MERGED:
        entries[name] = Link(f"usr/{name}")
        entries[f"usr/{name}"] = Directory()
    for package in packages:
        entries.update(files_of(package))
        # Scanners read the versions here, as in the distroless images. The record also names the source package.
        record = subprocess.check_output(["dpkg-deb", "--field", package])
        entries[f"var/lib/dpkg/status.d/{package.name.partition('_')[0]}"] = File(record)
    return entries


def files_of(package: Path) -> dict[str, Entry]:
    """Returns the programs, libraries and licences in a Debian package."""
    entries: dict[str, Entry] = {}
    data = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", package])
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            path = PurePosixPath(member.name)
            if member.isdir() or not is_needed(path):
                continue
            if path.parts[0] in MERGED:
                path = "usr" / path
            if member.issym():
                entries[str(path)] = Link(member.linkname)
            elif content := archive.extractfile(member):
                entries[str(path)] = File(content.read(), member.mode)
    return entries


def is_needed(path: PurePosixPath) -> bool:
    # The converters of character sets are more than half of glibc.
    if "gconv" in path.parts:
        return False
    return path.name == "copyright" or not path.is_relative_to("usr/share")
