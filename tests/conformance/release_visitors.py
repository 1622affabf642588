"""The visitors of the suite `releases`: their requests, and what they got in response."""

import http.client
import socket
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass

from release_projects import HOST

WEBSOCKET_HEADERS = (
    ("Connection", "Upgrade"),
    ("Upgrade", "websocket"),
    ("Sec-WebSocket-Version", "13"),
    ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
)


@dataclass(frozen=True)
class Request:
    """A request that a visitor repeats. In its path, `{}` stands for a new number."""

    path: str = "/"
    # The status of a working site. `None` accepts any result, as for a scanner.
    status: int | None = 200
    method: str = "GET"
    host: str = HOST
    headers: tuple[tuple[str, str], ...] = ()
    # Seconds between two requests, and until the visitor gives up. The default patience suits a busy machine.
    interval: float = 0.5
    patience: float = 30
    # Seconds before the first request. If it exceeds the row's lead time, the visitor arrives during the release.
    delay: float = 0


@dataclass(frozen=True)
class Visit:
    request: Request
    sent_at: str
    # The status, or else the error.
    result: int | str
    version: str | None = None

    @property
    def has_failed(self) -> bool:
        return self.request.status not in (None, self.result)

    def __str__(self) -> str:
        source = f" from the {self.version} version" if self.version else ""
        return f"{self.sent_at} {self.request.method} {self.request.path} got {self.result}{source}"


def send(request: Request, host: str, address: str, tls: ssl.SSLContext, number: int) -> Visit:
    """Sends a request over HTTPS on a new connection, and does not follow redirects."""
    sent_at = time.strftime("%T", time.gmtime())
    try:
        with closing(http.client.HTTPConnection(host)) as connection:
            connection.sock = socket.create_connection((address, 443), request.patience)
            connection.sock = tls.wrap_socket(connection.sock, server_hostname=host)
            connection.request(request.method, request.path.format(number), headers=dict(request.headers))
            with connection.getresponse() as response:
                if response.getheader("Content-Type") != "text/event-stream":
                    response.read()
                return Visit(request, sent_at, response.status, response.getheader("X-Version"))
    except (OSError, http.client.HTTPException) as error:
        return Visit(request, sent_at, repr(error))


class Visitors:
    """Repeats requests at a steady rate. Each has its own thread, so a hanging site does not lower the rate."""

    def __init__(self, requests: tuple[Request, ...], visit: Callable[[Request, int], Visit]) -> None:
        self.visit = visit
        # In the order in which they ended.
        self.visits: list[Visit] = []
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.repeat, args=[request], daemon=True) for request in requests]

    def start(self) -> None:
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        """Waits for the requests that are in flight."""
        self.stopped.set()
        for thread in self.threads:
            if thread.is_alive():
                thread.join()

    def repeat(self, request: Request) -> None:
        senders: list[threading.Thread] = []
        while not self.stopped.wait(request.interval if senders else request.delay):
            senders.append(threading.Thread(target=self.record, args=[request, len(senders)], daemon=True))
            senders[-1].start()
        for sender in senders:
            sender.join()

    def record(self, request: Request, number: int) -> None:
        self.visits.append(self.visit(request, number))
