"""The npm packages: the helper, which is the same for all machines, and a package with the program for each one."""

import json
from pathlib import Path
from typing import Any

from release import ROOT, File, Release, compress

SOURCE = ROOT / "facade/node"
# Node's names of the architectures.
CPUS = {"x86_64": "x64", "aarch64": "arm64"}


def write(release: Release, output: Path) -> list[Path]:
    helper = json.loads((SOURCE / "package.json").read_text(encoding="utf-8"))
    names = {arch: f"{helper['name']}-linux-{cpu}" for arch, cpu in CPUS.items()}
    # npm would ask its registry for optional dependencies, where these names are not ours (ADR 0057).
    helper["peerDependencies"] = {name: release.version for name in names.values()}
    helper["peerDependenciesMeta"] = {name: {"optional": True} for name in names.values()}
    helper_files = {name: File((SOURCE / name).read_bytes()) for name in helper["files"]}
    helper_files["LICENSE"] = release.licences()["LICENSE"]

    program = {
        "name": names[release.arch],
        "description": f"The program steer for Linux on {release.arch}",
        "license": helper["license"],
        "os": ["linux"],
        "cpu": [CPUS[release.arch]],
        "libc": ["glibc"],
        "bin": {"steer": "bin/steer"},
        # Yarn otherwise keeps the package in an archive, from which no program can run.
        "preferUnplugged": True,
    }
    program_files = {"bin/steer": release.program(), **release.licences()}
    return [pack(release, helper, helper_files, output), pack(release, program, program_files, output)]


def pack(release: Release, manifest: dict[str, Any], files: dict[str, File], output: Path) -> Path:
    """Writes an archive with the name and the layout that `npm pack` gives it."""
    text = json.dumps({"name": manifest["name"], "version": release.version, **manifest}, indent=2) + "\n"
    files = {**files, "package.json": File(text.encode())}
    archive = output / f"{manifest['name']}-{release.version}.tgz"
    archive.write_bytes(compress(release.tar({f"package/{path}": file for path, file in files.items()})))
    return archive
