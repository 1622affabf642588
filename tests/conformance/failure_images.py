"""The images of the recorded failures, and registries that serve or refuse them."""

import json
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from subprocess import check_output

from control_plane import ADDRESS, ControlPlane
from kubelets import REGISTRY_PORTS, program
from oci import MEDIA_TYPE, Entry, Registry, digest, layer

# Like most servers, it ends with the code 0 on its stop signal.
SERVE = b"""#!/bin/sh
trap 'echo shutting down; exit 0' TERM
httpd -f -p 80 -h /www &
echo listening on port 80
wait
"""
# The offset of the architecture in the header of an ELF file, and a value for which no emulator is registered.
ELF_MACHINE = 18
ITANIUM = 50


class RateLimit(BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        self.send_response_only(HTTPStatus.TOO_MANY_REQUESTS)
        self.end_headers()


def write_images(directory: Path) -> None:
    busybox = program("busybox")
    foreign = bytearray(busybox.read_bytes())
    foreign[ELF_MACHINE] = ITANIUM
    files = {f"bin/{name}": Entry(link="busybox") for name in check_output([busybox, "--list"], text=True).split()}
    files |= {
        "bin/busybox": Entry(busybox.read_bytes()),
        "bin/foreign": Entry(bytes(foreign)),
        "bin/serve": Entry(SERVE),
        "www/index.html": Entry(b"hello\n", mode=0o644),
        "www/cgi-bin/slow": Entry(b"#!/bin/sh\nsleep 5\n"),
        "var/run": Entry(),
    }
    layers = [layer(files)]
    registry = Registry(directory)
    registry.add("pause:1", layers, Cmd=["sh", "-c", "trap 'exit 0' TERM; sleep 1d & wait"])
    registry.add("web:1", layers, Entrypoint=["sh", "-c"], Cmd=["exec serve"])

    # A node reads only the index of this image.
    manifest = registry.blob("mainframe", "_manifests/revisions", b"{}", "manifest.v1+json")
    manifest["platform"] = {"os": "linux", "architecture": "s390x"}
    index = {"schemaVersion": 2, "mediaType": MEDIA_TYPE + "index.v1+json", "manifests": [manifest]}
    data = json.dumps(index).encode()
    registry.blob("mainframe", "_manifests/revisions", data, "index.v1+json")
    registry.write("repositories/mainframe/_manifests/tags/1/current/link", digest(data).encode())


def start_registries(plane: ControlPlane) -> None:
    write_images(plane.directory / "images")
    # The registry creates this file, with a random password.
    password = {"auth": {"htpasswd": {"realm": "private", "path": "htpasswd"}}}
    for name, access in (("registry.example", {}), ("private.example", password)):
        settings = {
            "version": "0.1",
            "http": {"addr": f"{ADDRESS}:{REGISTRY_PORTS[name]}"},
            "storage": {"filesystem": {"rootdirectory": str(plane.directory / "images")}},
        }
        plane.start("docker-registry", "serve", plane.write(f"{name}.json", settings | access))
    busy = ThreadingHTTPServer((ADDRESS, REGISTRY_PORTS["busy.example"]), RateLimit)
    threading.Thread(target=busy.serve_forever, daemon=True).start()
