"""A mirror of Docker Hub that has the stock images.

As a script, it serves them: `stock_registry.py DIRECTORY PORT [ADDRESS]`.
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import builder
import stock_images
from oci import MEDIA_TYPE, Registry, layer

WELCOME = {"usr/share/nginx/html/index.html": stock_images.text("<h1>Welcome to nginx!</h1>\n")}


def fill(directory: Path) -> None:
    """Writes the images in the layout of `Registry`, unless they are there."""
    if directory.exists():
        return
    unfinished = directory.with_suffix(".new")
    base = stock_images.base_layer()
    for name, make in (stock_images.STOCK | {builder.IMAGE: builder.image}).items():
        image = make()
        config = {"Env": [f"PATH={stock_images.PATH}"]} | image.config
        files = image.files | (WELCOME if name.startswith("nginx:") else {})
        Registry(unfinished).add(f"library/{name}", [base, layer(files, compressed=False)], **config)
    unfinished.rename(directory)


class Handler(BaseHTTPRequestHandler):
    def stored(self) -> Path | None:
        """Returns the file for `/v2/NAME/manifests/TAG`, or for a path that ends with a digest."""
        root = Registry(Path(sys.argv[1])).root
        name, _, reference = self.path.partition("?")[0].removeprefix("/v2/").rpartition("/")
        link = root / "repositories" / name.removesuffix("/manifests") / "_manifests/tags" / reference / "current/link"
        value = (link.read_text() if link.is_file() else reference).removeprefix("sha256:")
        blob = root / "blobs/sha256" / value[:2] / value / "data"
        return blob if blob.is_file() else None

    def do_GET(self) -> None:
        file = self.stored()
        data = file.read_bytes() if file else b"{}"
        self.send_response(200 if file or self.path == "/v2/" else 404)
        self.send_header("Content-Type", MEDIA_TYPE + "manifest.v1+json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(data)

    def do_HEAD(self) -> None:
        self.do_GET()


if __name__ == "__main__":
    server = ThreadingHTTPServer((sys.argv[3] if len(sys.argv) > 3 else "127.0.0.1", int(sys.argv[2])), Handler)
    print("listening", flush=True)
    server.serve_forever()
