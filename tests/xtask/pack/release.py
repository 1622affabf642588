"""The input of all packages, and archives whose bytes depend only on that input."""

import gzip
import io
import tarfile
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


@dataclass(frozen=True)
class File:
    content: bytes = b""
    mode: int = 0o644


@dataclass(frozen=True)
class Link:
    target: str


@dataclass(frozen=True)
class Directory:
    mode: int = 0o755


Entry = File | Link | Directory


@dataclass(frozen=True)
class Release:
    """One build of `steer`."""

    # The files that the Debian package has below `/usr`.
    contents: Path
    version: str
    # The name that the kernel uses: `x86_64` or `aarch64`.
    arch: str
    # The oldest glibc that runs the program, such as `2.28`.
    glibc: str
    # The time of all files, in seconds since 1970.
    epoch: int

    def program(self) -> File:
        return File((self.contents / "bin/steer").read_bytes(), 0o755)

    def licences(self) -> dict[str, File]:
        """Returns our licence and those of the crates, which must go wherever the program goes."""
        documents = self.contents / "share/doc/steersman"
        crates = gzip.decompress((documents / "licences-of-crates.gz").read_bytes())
        return {"LICENSE": File((documents / "copyright").read_bytes()), "licences-of-crates": File(crates)}

    def tar(self, entries: dict[str, Entry]) -> bytes:
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for path, entry in sorted(entries.items()):
                header = tarfile.TarInfo(path)
                header.mtime = self.epoch
                match entry:
                    case File(content, mode):
                        header.size = len(content)
                        header.mode = mode
                        archive.addfile(header, io.BytesIO(content))
                    case Link(target):
                        header.type = tarfile.SYMTYPE
                        header.linkname = target
                        archive.addfile(header)
                    case Directory(mode):
                        header.type = tarfile.DIRTYPE
                        header.mode = mode
                        archive.addfile(header)
        return buffer.getvalue()


def compress(data: bytes) -> bytes:
    return gzip.compress(data, 6, mtime=0)
