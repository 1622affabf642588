"""The images of the suite `releases`: stock images, and gunicorn and Node.js with the `release_programs`."""

import importlib.util
from collections.abc import Callable
from pathlib import Path

import mutation_images
import stock_images
from cluster import REGISTRY
from oci import Entry, Registry, layer
from stock_images import Image, data_files, matching

PROGRAMS = Path(__file__).resolve().parent / "release_programs"
NGINX = "nginx:1.27"
GUNICORN = "shop-gunicorn:1"
NODE = "shop-node:1"
POSTGRES = "postgres:15"
# Only the registry has this image, so a release has to pull it.
NEWER_NGINX = f"{REGISTRY}/nginx:1.28"


def program(name: str) -> dict[str, Entry]:
    return {f"app/{name}": Entry((PROGRAMS / name).read_bytes(), mode=0o644)}


def gunicorn() -> Image:
    spec = importlib.util.find_spec("gunicorn")
    if not spec or not spec.origin:
        raise RuntimeError("these rows need gunicorn: install it with pip, and add its directory to PYTHONPATH")
    package = Path(spec.origin).parent
    files = {f"app/{path.relative_to(package.parent)}": Entry(path.read_bytes()) for path in package.rglob("*.py")}
    home = Path(max(matching("usr/lib/python3.[0-9][0-9]/os.py"))).parent
    files |= data_files(f"{home}/importlib/**/*.py") | mutation_images.backend().files | program("shop.py")
    return Image(files, {"Entrypoint": ["python3", "-m", "gunicorn"], "WorkingDir": "/app"})


def node() -> Image:
    return Image(mutation_images.frontend().files | program("server.js"), {"Cmd": ["node", "/app/server.js"]})


# The images that are loaded into the node.
IMAGES: dict[str, Callable[[], Image]] = {
    NGINX: stock_images.nginx,
    GUNICORN: gunicorn,
    NODE: node,
    POSTGRES: stock_images.postgres,
}


def fill_registry(directory: Path) -> None:
    image = stock_images.nginx()
    layers = [stock_images.base_layer(), layer(image.files, compressed=False)]
    Registry(directory).add(NEWER_NGINX.removeprefix(f"{REGISTRY}/"), layers, **image.config)
