"""The images of the applications in `mutated`: the stock ones, and two with the programs of that folder."""

import shutil
from collections.abc import Callable
from pathlib import Path

import stock_images
from oci import Entry
from stock_images import LIBRARIES, Image, data_files, matching, programs

PROGRAMS = Path(__file__).resolve().parent / "mutated/programs"
PACKAGES = ("", "collections", "ctypes", "email", "encodings", "html", "http", "json", "logging", "re", "urllib")
MODULES = ("_ctypes", "_hashlib", "_json", "_ssl", "_typing")
# The flags in the header of a `.pyc` file that is valid whatever the time of its source (PEP 552).
UNCHECKED = b"\x01\0\0\0"


def sources(pattern: str, folder: Path = PROGRAMS) -> dict[str, Entry]:
    return {f"app/{path.name}": Entry(path.read_bytes(), mode=0o644) for path in folder.glob(pattern)}


def unchecked(compiled: Entry) -> Entry:
    content = compiled.content or b""
    return Entry(content[:4] + UNCHECKED + content[8:], mode=0o644)


def backend() -> Image:
    """Returns Python with libpq and TLS. Its library is compiled, which saves most of the CPU time of a start."""
    home = Path(max(matching("usr/lib/python3.[0-9][0-9]/os.py"))).parent
    modules = (path for name in MODULES for path in matching(f"{home}/lib-dynload/{name}.*.so"))
    files = stock_images.python().files | programs(f"usr/{LIBRARIES}/libpq.so.5", *modules)
    files |= data_files(*(f"{home / package}/*.py" for package in PACKAGES))
    for path, entry in data_files(*(f"{home / package}/__pycache__/*[0-9].pyc" for package in PACKAGES)).items():
        files[path] = unchecked(entry)
    return Image(files | sources("*.py"), {"Cmd": ["python3"]})


def frontend() -> Image:
    node = shutil.which("node")
    if not node:
        raise RuntimeError("the applications need Node.js 20: put `node` on the PATH")
    path = str(Path(node).resolve())[1:]
    files = programs(path)
    files["usr/local/bin/node"] = files.pop(path)
    return Image(files | sources("*.js"), {"Cmd": ["node"]})


IMAGES: dict[str, Callable[[], Image]] = {
    **{name: stock_images.STOCK[name] for name in ("busybox:1", "nginx:1.27", "redis:7", "postgres:15")},
    "backend:1.4": backend,
    "frontend:2.1": frontend,
}
