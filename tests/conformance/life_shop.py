"""The application in the folder `shop`: its versions, a stand-in for its builder, and its visitors."""

import http.client
import io
import itertools
import socket
import ssl
import tarfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import stock_images
from cluster import TIMEOUT
from life_machines import Client, Team
from oci import Entry, digest, layer
from stock_images import Image

HOST = "shop.localhost"
# Seconds between two orders of a visitor. Each order starts psql, so more of them would slow down the cluster.
PAUSE = 0.2
# The result of a build is ready before the command starts, so this program only hands it over.
DOCKER = """#!/bin/sh
case $1 in
build) for word; do [ "$last" != --iidfile ] || cp "$HOME/image.id" "$word"; last=$word; done ;;
save) exec cat "$HOME/image.tar" ;;
*) exit 1 ;;
esac
"""


@cache
def base_image() -> Image:
    """Returns the image `psql:15`, from which the Dockerfile starts."""
    psql = max(stock_images.matching("usr/lib/postgresql/*/bin/psql"))
    return Image(stock_images.programs(psql), {"Env": [f"PATH={stock_images.PATH}:/{Path(psql).parent}"]})


def edit(client: Client, version: str, flaw: str = "", password: str = "") -> None:
    """Changes the sources. The scripts of the application know the flaws."""
    (client.folder / "app/www/version").write_text(version)
    (client.folder / "app/flaw").write_text(flaw)
    # Only a version that is never ready gets a limit which a busy machine could reach.
    retries = "RETRIES=1\n" if flaw == "unready" else ""
    (client.folder / ".env").write_text(f"{retries}DB_PASSWORD={password}\n")


def install_builder(client: Client) -> None:
    program = client.host.directory / "bin/docker"
    program.parent.mkdir()
    program.write_text(DOCKER)
    program.chmod(0o755)
    client.host.environment["PATH"] = f"{program.parent}:{client.host.environment['PATH']}"


def build(client: Client) -> None:
    """Does the steps of the Dockerfile, and leaves the result for the stand-in."""
    sources = (path for path in (client.folder / "app").rglob("*") if path.is_file())
    files = {str(path.relative_to(client.folder)): Entry(path.read_bytes()) for path in sources}
    archive = stock_images.archive("shop-app:latest", base_image(), layer(files, compressed=False))
    (client.host.directory / "image.tar").write_bytes(archive)
    with tarfile.open(fileobj=io.BytesIO(archive)) as members:
        config = members.extractfile("config.json")
        (client.host.directory / "image.id").write_text(digest(config.read() if config else b""))


@dataclass(frozen=True)
class Response:
    """The status is 0 if no response has arrived. The text then has the error."""

    status: int
    text: str


class Site:
    """Sends requests over HTTPS to the gateway of a server, each on a new connection."""

    def __init__(self, team: Team, host: str = HOST) -> None:
        self.host = host
        self.tls = ssl.create_default_context(cafile=team.authority)

    def request(self, address: str, method: str, path: str) -> Response:
        try:
            with closing(http.client.HTTPConnection(self.host)) as connection:
                plain = socket.create_connection((address, 443), TIMEOUT)
                connection.sock = self.tls.wrap_socket(plain, server_hostname=self.host)
                connection.request(method, path)
                response = connection.getresponse()
                return Response(response.status, response.read().decode().strip())
        except (OSError, http.client.HTTPException) as error:
            return Response(0, repr(error))

    def order(self, address: str, number: int) -> Response:
        # The gateway does not repeat a POST that a pod has seen, so it cannot hide a loss.
        return self.request(address, "POST", f"/cgi-bin/order?{number}")

    def rows(self, address: str, table: str) -> list[str]:
        response = self.request(address, "GET", f"/cgi-bin/rows?{table}")
        if response.status != 200:
            raise AssertionError(f"{self.host} at {address} does not list its {table}: {response}")
        return response.text.split()


@dataclass(frozen=True)
class Order:
    """A request of a visitor. The numbers rise in the order in which the requests begin."""

    number: int
    address: str
    sent_at: str
    response: Response

    @property
    def version(self) -> str | None:
        """The version that has acknowledged the order."""
        return self.response.text if self.response.status == 200 else None


class Visitors:
    """One visitor for each server, who sends one order after the other."""

    def __init__(self, team: Team) -> None:
        self.site = Site(team)
        self.addresses = [server.address for server in team.servers]
        self.numbers = itertools.count(1)
        self.orders: list[Order] = []

    def mark(self) -> int:
        """Returns a number between those of the orders that have begun and those of all later ones."""
        return next(self.numbers)

    def since(self, mark: int) -> list[Order]:
        return [order for order in self.orders.copy() if order.number > mark]

    @contextmanager
    def visiting(self) -> Iterator[None]:
        ended = threading.Event()

        def visit(address: str) -> None:
            while not ended.wait(PAUSE):
                number = next(self.numbers)
                sent_at = time.strftime("%T", time.gmtime())
                self.orders.append(Order(number, address, sent_at, self.site.order(address, number)))

        for address in self.addresses:
            threading.Thread(target=visit, args=[address], daemon=True).start()
        try:
            yield
        finally:
            ended.set()
