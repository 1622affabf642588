"""The API of a cluster over HTTPS, with the credentials of a kubeconfig."""

import base64
import http.client
import json
import os
import ssl
import tempfile
import threading
import time
from typing import Any, List, Optional, Tuple
from urllib.parse import quote, urlencode, urlsplit

import yaml

#: Marks a missing body, since None is a value.
NOTHING = object()
#: Seconds after a request during which the connection is certainly open.
FRESH = 5


class ApiError(Exception):
    """An error response of the server."""

    def __init__(self, code: int, status: Any):
        status = status if isinstance(status, dict) else {}
        causes = (status.get("details") or {}).get("causes") or [{}]
        self.code = code
        #: Machine-readable reason, such as ``NotReady``.
        self.reason = causes[0].get("reason") or status.get("reason") or ""
        super().__init__(status.get("message") or f"the server answered {code}")


def _named(items: Any, name: "str | None", what: str) -> dict:
    for item in items or []:
        if item.get("name") == name:
            return item.get(what) or {}
    raise ValueError(f"the kubeconfig has no {what} {name!r}")


class Client:
    """Client for one cluster, with a connection per thread."""

    def __init__(self, kubeconfig: str):
        with open(kubeconfig, encoding="utf-8-sig") as file:
            config = yaml.safe_load(file) or {}
        context = _named(config.get("contexts"), config.get("current-context"), "context")
        cluster = _named(config.get("clusters"), context.get("cluster"), "cluster")
        user = _named(config.get("users"), context.get("user"), "user")
        self.namespace = context.get("namespace") or "default"
        self._server = urlsplit(cluster["server"])
        self._token = user.get("token")
        self._tls = self._context(os.path.dirname(os.path.abspath(kubeconfig)), cluster, user)
        self._local = threading.local()
        self._lock = threading.Lock()
        self._connections: List[http.client.HTTPConnection] = []

    def _context(self, directory: str, cluster: dict, user: dict) -> Optional[ssl.SSLContext]:
        if self._server.scheme != "https":
            return None

        def pem(of: dict, field: str) -> Optional[str]:
            if of.get(field + "-data"):
                return base64.b64decode(of[field + "-data"]).decode()
            if of.get(field):
                with open(os.path.join(directory, of[field]), encoding="ascii") as file:
                    return file.read()
            return None

        context = ssl.create_default_context(cadata=pem(cluster, "certificate-authority"))
        certificate, key = pem(user, "client-certificate"), pem(user, "client-key")
        if certificate and key:
            # The standard library reads certificates only from files. This one is private and deleted immediately.
            with tempfile.NamedTemporaryFile("w", suffix=".pem") as file:
                file.write(certificate + "\n" + key)
                file.flush()
                context.load_cert_chain(file.name)
        return context

    def _connect(self, timeout: float) -> http.client.HTTPConnection:
        host, port = self._server.hostname, self._server.port
        if self._tls is None:
            return http.client.HTTPConnection(host, port, timeout=timeout)
        return http.client.HTTPSConnection(host, port, timeout=timeout, context=self._tls)

    def close(self) -> None:
        """Closes the connections of all threads."""
        with self._lock:
            connections, self._connections = self._connections, []
        for connection in connections:
            connection.close()

    def _connection(self, method: str, timeout: float) -> Tuple[http.client.HTTPConnection, bool]:
        """Returns the connection of this thread, and whether it is new."""
        connection, used = getattr(self._local, "connection", (None, 0))
        # An idle connection may be closed, and only reads can be retried safely.
        if connection is not None and (method == "GET" or time.monotonic() - used < FRESH):
            connection.sock.settimeout(timeout)
            return connection, False
        if connection is not None:
            self._drop(connection)
        connection = self._connect(timeout)
        with self._lock:
            self._connections.append(connection)
        return connection, True

    def _drop(self, connection: http.client.HTTPConnection) -> None:
        connection.close()
        self._local.connection = (None, 0)
        with self._lock:
            if connection in self._connections:
                self._connections.remove(connection)

    def request(self, method: str, path: str, body: Any = NOTHING, timeout: float = 30, **query: Any) -> Any:
        """Returns the JSON response; raises ApiError for errors."""
        target = quote(path) + ("?" + urlencode(query) if query else "")
        headers = {"Content-Type": "application/json", "Accept": "application/json", "User-Agent": "steersman-python"}
        if self._token:
            headers["Authorization"] = "Bearer " + self._token
        content = None if body is NOTHING else json.dumps(body)
        while True:
            connection, is_new = self._connection(method, timeout)
            try:
                connection.request(method, target, content, headers)
                response = connection.getresponse()
                data = response.read()
                break
            except (http.client.HTTPException, OSError):
                self._drop(connection)
                if is_new or method != "GET":
                    raise
        if response.will_close:
            self._drop(connection)
        else:
            self._local.connection = (connection, time.monotonic())
        try:
            answer = json.loads(data) if data else None
        except ValueError:
            answer = None
        if response.status >= 400:
            raise ApiError(response.status, answer)
        return answer
