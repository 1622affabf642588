"""Stands in for an installed CSI driver in the guides. As a script, it serves the cluster of root on its host.

The programs of `drivers.py` take minutes to build. This one is the node plugin, and also does the work of the
provisioner, the attacher and the resizer. A disk is a tmpfs. nginx translates gRPC to HTTP/1 for it.
"""

import json
import re
import subprocess
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import nginx
from cluster import Host

NAME = "disk.csi.example.com"
# A guide gets the stand-in by this name.
REQUEST = re.compile(re.escape(NAME))
DISKS = Path("/var/lib/disks")
PORT = 5056
PROXY = f"listen unix:disk.sock http2; location / {{ proxy_pass http://127.0.0.1:{PORT}; add_trailer grpc-status 0; }}"
# From the specification of CSI.
EXPAND_VOLUME = 3

Object = dict[str, Any]


def install(host: Host) -> None:
    """Starts the driver, which registers as soon as the host has a cluster."""
    proxy = nginx.command(host.directory.resolve(), PROXY)
    host.start_until("listening", "disk-driver", sys.executable, "-B", Path(__file__), *proxy)


def field(number: int, value: bytes) -> bytes:
    """Encodes a field of a protocol buffer with less than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


def varint(message: bytes) -> tuple[int, bytes]:
    """Returns the number at the start of a protocol buffer, and the rest."""
    length = next(index for index, byte in enumerate(message) if byte < 0x80) + 1
    return sum((byte & 0x7F) << 7 * index for index, byte in enumerate(message[:length])), message[length:]


def fields(message: bytes) -> dict[int, bytes]:
    """Returns the texts and messages in a protocol buffer by their numbers. It skips integers."""
    found = {}
    while message:
        tag, message = varint(message)
        value, message = varint(message)
        if tag & 7 == 2:
            found[tag >> 3], message = message[:value], message[value:]
    return found


def run(*words: str | Path) -> None:
    subprocess.run(words, check=True)


def data_directory() -> Path:
    return Path.home() / ".local/state/steersman"


def node_directory() -> Path:
    return next(data_directory().glob("nodes/*/kubelet")).parent


def on_host(path: bytes) -> Path:
    return node_directory() / Path(path.decode()).relative_to("/var/lib")


def respond(method: str, request: dict[int, bytes]) -> bytes:
    match method:
        case "GetInfo":
            return field(1, b"CSIPlugin") + field(2, NAME.encode()) + field(4, b"1.0.0")
        case "NodeGetInfo":
            return field(1, node_directory().name.encode())
        case "NodeGetCapabilities":
            return field(1, field(1, bytes([1 << 3, EXPAND_VOLUME])))
        case "NodePublishVolume" if not on_host(request[4]).is_mount():
            run("mount", "--mkdir", "--bind", DISKS / request[1].decode(), on_host(request[4]))
        case "NodeUnpublishVolume" if on_host(request[2]).is_mount():
            run("umount", on_host(request[2]))
        case "NodeExpandVolume":
            size, _ = varint(request[3][1:])
            run("mount", f"--options=remount,size={size}", DISKS / request[1].decode())
    return b""


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        # A message of gRPC follows a flag for compression, and four bytes with its length.
        request = self.rfile.read(int(self.headers["Content-Length"]))[5:]
        response = respond(self.path.rpartition("/")[2], fields(request))
        self.send_response(200)
        self.send_header("Content-Type", "application/grpc")
        self.end_headers()
        self.wfile.write(len(response).to_bytes(5) + response)


def kubectl(*words: str, given: Object | None = None) -> str:
    command = ["kubectl", f"--kubeconfig={data_directory() / 'kubeconfig'}", *words]
    return subprocess.check_output(command, input=json.dumps(given), text=True)


def patch(target: Object, change: Object, *flags: str) -> None:
    kubectl("patch", "--filename=-", "--type=merge", f"--patch={json.dumps(change)}", *flags, given=target)


def provision(claim: Object, name: str) -> None:
    size = claim["spec"]["resources"]["requests"]["storage"]
    if not (DISKS / name).is_mount():
        run("mount", "--mkdir", "--types=tmpfs", f"--options=size={size.removesuffix('i')}", "disk", DISKS / name)
    spec = {key: claim["spec"][key] for key in ("accessModes", "storageClassName")} | {
        "capacity": {"storage": size},
        "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
        "csi": {"driver": NAME, "volumeHandle": name},
        "persistentVolumeReclaimPolicy": "Delete",
    }
    metadata = {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": NAME}}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
    kubectl("create", "--filename=-", given=volume)


def resize(claim: Object, volume: Object) -> None:
    """Grows the volume, and leaves its file system to the node."""
    size = {"storage": claim["spec"]["resources"]["requests"]["storage"]}
    if volume["spec"]["capacity"] != size:
        patch(volume, {"spec": {"capacity": size}})
        status = {
            "allocatedResources": size,
            "allocatedResourceStatuses": {"storage": "NodeResizePending"},
            "conditions": [{"type": "FileSystemResizePending", "status": "True"}],
        }
        patch(claim, {"status": status}, "--subresource=status")


def reconcile() -> None:
    objects = json.loads(kubectl("get", "pvc,pv,volumeattachments", "--all-namespaces", "--output=json"))["items"]
    volumes = {one["metadata"]["name"]: one for one in objects if one["kind"] == "PersistentVolume"}
    for one in objects:
        match one:
            case {"metadata": {"annotations": {"volume.kubernetes.io/storage-provisioner": driver}}} if driver == NAME:
                if (name := f"pvc-{one['metadata']['uid']}") in volumes:
                    resize(one, volumes[name])
                else:
                    provision(one, name)
            case {"spec": {"attacher": driver}} if driver == NAME and not one.get("status", {}).get("attached"):
                patch(one, {"status": {"attached": True}}, "--subresource=status")
            case {"spec": {"csi": {"driver": driver}}, "status": {"phase": "Released"}} if driver == NAME:
                kubectl("delete", "--filename=-", "--wait=false", given=one)


def main(proxy: list[str]) -> None:
    Thread(target=HTTPServer(("127.0.0.1", PORT), Handler).serve_forever, daemon=True).start()
    print("listening", flush=True)
    while not (registry := next(data_directory().glob("nodes/*/kubelet/plugins_registry"), None)):
        time.sleep(0.5)
    # The path of the socket would be too long for an address.
    subprocess.Popen(["setpriv", "--pdeathsig=TERM", *proxy], cwd=registry)
    while True:
        try:
            reconcile()
        except subprocess.CalledProcessError as error:
            print(error, flush=True)
        time.sleep(1)


if __name__ == "__main__":
    main(sys.argv[1:])
