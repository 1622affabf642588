"""Compares the built-in builder with Docker's, in images and in speed: see `cargo xtask bench compose-builds`."""

import argparse
import hashlib
import json
import os
import statistics
import sys
import tarfile
import time
from contextlib import ExitStack
from pathlib import Path, PurePosixPath

import builder
import stock_images
from cluster import TIMEOUT, Word, prepare
from compose_applications import archive_of
from compose_engines import Engine, start_docker, start_steer
from dockerfiles import STYLES, Style

# The numbers of unchanged source files next to the one that changes.
CONTEXT_SIZES = (10, 10_000)
SITE = """FROM busybox:1 AS build
COPY . /src
RUN mkdir /site && tr a-z A-Z < /src/page > /site/index.html
FROM busybox:1
COPY --from=build /site /site
CMD ["sh", "-c", "trap 'exit 0' TERM; httpd -f -h /site & wait"]
"""
# conda-forge's build does not know its own version, which Compose checks.
BUILDX = """#!/bin/sh
[ "$1" = docker-cli-plugin-metadata ] || exec '{program}' "$@"
'{program}' "$@" | sed s/v0.0.0+unknown/v0.34.1/
"""
# The older BuildKit in Debian's Docker leaves these empty mount points in an image.
MOUNT_POINTS = {"/cache", "/scratch", "/run/secrets"}
AWAIT_PAGE = 'until "$0" wget -qO- 127.0.0.1:8001 2> /dev/null | grep -qx "$1"; do sleep 0.01; done'


def write_project(engine: Engine, name: str, style: Style, **service: object) -> Path:
    folder = engine.host.directory / name
    web = {"build": {"context": ".", **style.build}, "image": f"{name}:1", **service}
    project = json.dumps({"services": {"web": web}, "secrets": {"token": {"file": "compose.yaml"}}})
    for relative, content in (style.files | {"Dockerfile": style.dockerfile, "compose.yaml": project}).items():
        path = folder / relative
        path.parent.mkdir(parents=True, exist_ok=True)
        if content.startswith("->"):
            path.symlink_to(content[2:])
        else:
            path.write_bytes(content.encode())
            path.chmod(0o755 if relative.endswith(".sh") else 0o644)
    return folder


def apply_layer(files: dict[str, object], layer: tarfile.TarFile) -> None:
    for entry in layer:
        path = PurePosixPath("/", entry.name)
        if path.name.startswith(".wh."):
            removed = path.parent if path.name == ".wh..wh..opq" else path.with_name(path.name[4:])
            for name in [name for name in files if PurePosixPath(name).is_relative_to(removed)]:
                if name != str(path.parent):
                    del files[name]
            continue
        content = layer.extractfile(entry) if entry.isfile() else None
        data = hashlib.sha256(content.read()).hexdigest() if content else entry.linkname
        files[str(path)] = (entry.type, oct(entry.mode & 0o7777), entry.uid, entry.gid, data)


def describe(archive: Path) -> dict[str, object]:
    """Returns a saved image's files, and the settings that it runs with."""
    with tarfile.open(archive) as image:

        def read(name: str) -> bytes:
            file = image.extractfile(name)
            return file.read() if file else b""

        [manifest] = json.loads(read("manifest.json"))
        files: dict[str, object] = {}
        for name in manifest["Layers"]:
            with tarfile.open(fileobj=image.extractfile(name)) as layer:
                apply_layer(files, layer)
        config = json.loads(read(manifest["Config"]))["config"]
    labels = config.pop("Labels", None) or {}
    config |= {f"label {name}": value for name, value in labels.items() if not name.startswith("com.docker.compose.")}
    return files | {name: value for name, value in config.items() if value}


def build(engine: Engine, name: str, save: list[Word]) -> dict[str, object]:
    folder = write_project(engine, name, STYLES[name])
    engine.output(folder, "build")
    archive = folder.with_suffix(".tar")
    engine.host.run(*save, "--output", archive, f"{name}:1")
    return describe(archive)


def compare(name: str, docker: dict[str, object], steer: dict[str, object]) -> bool:
    docker = {key: value for key, value in docker.items() if key not in MOUNT_POINTS}
    different = sorted(key for key in docker | steer if docker.get(key) != steer.get(key))
    print(f"{name:32} {len(different)} of {len(docker | steer)} files and settings differ")
    for key in different:
        print(f"    {key}: Docker {docker.get(key)}, steer {steer.get(key)}")
    return not different


def change(engine: Engine, folder: Path, version: str) -> float:
    """Returns the seconds from a one-line change until the new container answers."""
    # What the last command has left to do in the background does not count for this one.
    time.sleep(2)
    (folder / "page").write_text(f"version {version}\n")
    began = time.monotonic()
    engine.output(folder, "up", "-d", "--build")
    busybox = stock_images.packaged("bin/busybox")
    engine.host.run("timeout", str(TIMEOUT), "sh", "-c", AWAIT_PAGE, busybox, f"VERSION {version}")
    return time.monotonic() - began


def measure(engines: tuple[Engine, Engine], size: int, runs: int) -> None:
    style = Style(SITE, {f"lib/{number // 100}/{number}.js": f"{number}\n" * 200 for number in range(size)})
    projects = [(one, write_project(one, f"site{size}", style, ports=["127.0.0.1:8001:80"])) for one in engines]
    # The first build fills the cache.
    seconds = [[change(engine, folder, f"{size}.{run}") for engine, folder in projects] for run in range(runs + 1)][1:]
    docker, steer = (statistics.median(run[side] for run in seconds) for side in (0, 1))
    print(f"| {size:,} | {docker:.2f} s | {steer:.2f} s | {docker / steer:.1f} |", flush=True)
    for engine, folder in projects:
        engine.output(folder, "down")


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench compose-builds", description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--steer", type=Path, required=True, help="the binary, instead of a build")
    parser.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    program = options.steer.resolve()
    prepare(options.output)
    with ExitStack() as stack:
        docker = start_docker(stack, options.output)
        buildx = docker.host.directory / ".docker/cli-plugins/docker-buildx"
        buildx.write_text(BUILDX.format(program=Path(os.environ["STEERSMAN_BUILDX"]) / "docker-buildx"))
        buildx.chmod(0o755)
        steer = start_steer(stack, options.output, program, f"--builder-image={builder.IMAGE}")
        builder.use_built_in(steer.host)
        for name in stock_images.STOCK:
            for engine in (docker, steer):
                engine.load(archive_of(name, options.output))
        stand_in = options.output / "buildkit.tar"
        stand_in.write_bytes(stock_images.archive(builder.IMAGE, builder.image()))
        steer.load(stand_in)
        save: list[Word] = [program, "image", "save", f"--data-dir={steer.host.directory / 'data'}"]
        results = [compare(name, build(docker, name, ["docker", "save"]), build(steer, name, save)) for name in STYLES]
        print("\n| Files in the context | Docker Compose | `steer compose` | Ratio |\n|---|---|---|---|")
        for size in CONTEXT_SIZES:
            measure((docker, steer), size, options.runs)
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
