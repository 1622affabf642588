"""Writes OCI images into the storage directory of a registry, as if they had been pushed."""

import gzip
import hashlib
import io
import json
import tarfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

MEDIA_TYPE = "application/vnd.oci.image."


@dataclass(frozen=True)
class Entry:
    """A regular file with its content, a symbolic link with its target, or else a directory."""

    content: bytes | None = None
    link: str | None = None
    mode: int = 0o755
    owner: int = 0


@dataclass(frozen=True)
class Layer:
    data: bytes
    kind: str
    diff_id: str


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def layer(entries: dict[str, Entry], compressed: bool = True) -> Layer:
    """Packs entries by their relative paths, with their parent directories."""
    parents = {str(parent): Entry() for path in entries for parent in PurePosixPath(path).parents[:-1]}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, entry in sorted((parents | entries).items()):
            header = tarfile.TarInfo(path)
            header.mode = entry.mode
            header.uid = header.gid = entry.owner
            if entry.link is not None:
                header.type = tarfile.SYMTYPE
                header.linkname = entry.link
            elif entry.content is None:
                header.type = tarfile.DIRTYPE
            else:
                header.size = len(entry.content)
            archive.addfile(header, io.BytesIO(entry.content or b""))
    data = buffer.getvalue()
    if compressed:
        return Layer(gzip.compress(data, 1, mtime=0), "layer.v1.tar+gzip", digest(data))
    return Layer(data, "layer.v1.tar", digest(data))


class Registry:
    def __init__(self, directory: Path) -> None:
        self.root = directory / "docker/registry/v2"

    def add(self, reference: str, layers: list[Layer], **config: object) -> None:
        """Adds the image `repository:tag`. `config` has the fields of its execution parameters."""
        name, tag = reference.split(":")
        config.setdefault("Env", ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"])
        root = {"type": "layers", "diff_ids": [one.diff_id for one in layers]}
        # buildah builds on an image only if each layer has an entry here.
        history = [{"created": "2000-01-01T00:00:00Z"} for _ in layers]
        platform = {"architecture": "amd64", "os": "linux"}
        image = json.dumps(platform | {"config": config, "rootfs": root, "history": history})
        manifest = {
            "schemaVersion": 2,
            "mediaType": MEDIA_TYPE + "manifest.v1+json",
            "config": self.blob(name, "_layers", image.encode(), "config.v1+json"),
            "layers": [self.blob(name, "_layers", one.data, one.kind) for one in layers],
        }
        data = json.dumps(manifest).encode()
        self.blob(name, "_manifests/revisions", data, "manifest.v1+json")
        self.write(f"repositories/{name}/_manifests/tags/{tag}/current/link", digest(data).encode())

    def blob(self, name: str, links: str, data: bytes, kind: str) -> dict[str, object]:
        """Stores data, links it into a repository, and returns its descriptor."""
        full = digest(data)
        value = full.removeprefix("sha256:")
        self.write(f"blobs/sha256/{value[:2]}/{value}/data", data)
        self.write(f"repositories/{name}/{links}/sha256/{value}/link", full.encode())
        return {"mediaType": MEDIA_TYPE + kind, "digest": full, "size": len(data)}

    def write(self, path: str, data: bytes) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_bytes(data)
