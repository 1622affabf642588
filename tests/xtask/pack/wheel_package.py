"""The wheel: the Python package, with `steer` as a script, so that pip puts the program itself on the `PATH`."""

import base64
import hashlib
import stat
import time
import tomllib
import zipfile
from pathlib import Path
from typing import Any

from release import ROOT, File, Release

SOURCE = ROOT / "facade/python"


def write(release: Release, output: Path) -> Path:
    settings = tomllib.loads((SOURCE / "pyproject.toml").read_text(encoding="utf-8"))
    project = settings["project"]
    # Python writes the version 1.0.0-rc1 as 1.0.0rc1.
    if project["version"] != release.version.replace("-", ""):
        raise SystemExit(f"{SOURCE}/pyproject.toml has the version {project['version']}: set it to {release.version}")
    name = f"{project['name']}-{project['version']}"
    tag = f"py3-none-manylinux_{release.glibc.replace('.', '_')}_{release.arch}"

    files = modules(settings["tool"]["setuptools"])
    files[f"{name}.data/scripts/steer"] = release.program()
    information = {
        "METADATA": metadata(project),
        "WHEEL": f"Wheel-Version: 1.0\nGenerator: steersman\nRoot-Is-Purelib: false\nTag: {tag}\n",
        "entry_points.txt": entry_points(project),
    }
    for path, file in release.licences().items():
        files[f"{name}.dist-info/licenses/{path}"] = file
    for path, text in information.items():
        files[f"{name}.dist-info/{path}"] = File(text.encode())
    record_path = f"{name}.dist-info/RECORD"
    files[record_path] = File(f"{record(files)}{record_path},,\n".encode())

    wheel = output / f"{name}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, file in files.items():
            header = zipfile.ZipInfo(path, time.gmtime(release.epoch)[:6])
            # pip keeps the right to execute only for an entry that is marked as a regular file.
            header.external_attr = (stat.S_IFREG | file.mode) << 16
            archive.writestr(header, file.content, zipfile.ZIP_DEFLATED)
    return wheel


def modules(setuptools: dict[str, list[str]]) -> dict[str, File]:
    """Returns the files that `pip install facade/python` installs."""
    paths = [SOURCE / f"{module}.py" for module in setuptools["py-modules"]]
    for package in setuptools["packages"]:
        paths.extend((SOURCE / package.replace(".", "/")).glob("*.py"))
    return {str(path.relative_to(SOURCE)): File(path.read_bytes()) for path in sorted(paths)}


def metadata(project: dict[str, Any]) -> str:
    fields = [
        "Metadata-Version: 2.1",
        f"Name: {project['name']}",
        f"Version: {project['version']}",
        f"Summary: {project['description']}",
        f"License: {project['license']['text']}",
        f"Requires-Python: {project['requires-python']}",
        *(f"Requires-Dist: {dependency}" for dependency in project["dependencies"]),
        "Description-Content-Type: text/markdown",
    ]
    readme = (SOURCE / project["readme"]).read_text(encoding="utf-8")
    return "\n".join(fields) + f"\n\n{readme}"


def entry_points(project: dict[str, Any]) -> str:
    lines = []
    for group, points in project["entry-points"].items():
        lines.append(f"[{group}]\n")
        lines.extend(f"{name} = {target}\n" for name, target in points.items())
    return "".join(lines)


def record(files: dict[str, File]) -> str:
    lines = []
    for path, file in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(file.content).digest()).decode().rstrip("=")
        lines.append(f"{path},sha256={digest},{len(file.content)}\n")
    return "".join(lines)
