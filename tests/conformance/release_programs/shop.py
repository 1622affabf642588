"""A WSGI application whose variables decide how it behaves. `gunicorn` in release_projects.py describes them."""

import json
import os
import sys
import time
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path

ROUTES = json.loads(os.environ["ROUTES"])
HEADERS = [("X-Version", os.environ["VERSION"])]

# gunicorn opens its port before it imports the application, so requests wait meanwhile.
time.sleep(float(os.environ.get("IMPORT_DELAY", 0)))


def status_of(request: dict[str, str]) -> int:
    host = request.get("HTTP_HOST", "")
    if host != os.environ.get("ALLOWED_HOST", host):
        print(f"Invalid HTTP_HOST header: {host!r}", file=sys.stderr)
        return 400
    if "REQUIRE_HTTPS" in os.environ and request.get("HTTP_X_FORWARDED_PROTO") != "https":
        return 403
    if uploads := os.environ.get("UPLOADS"):
        try:
            Path(uploads, "last-request").write_text(request["PATH_INFO"])
        except OSError as error:
            # gunicorn would take this for an error of the socket, and close the connection.
            print(error, file=sys.stderr)
            return 500
    action = ROUTES.get(request["PATH_INFO"], ROUTES.get("*", 404))
    if action == "hang":
        time.sleep(3600)
    return int(action)


def application(request: dict[str, str], start_response: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    status = HTTPStatus(status_of(request))
    start_response(f"{status.value} {status.phrase}", HEADERS)
    return [f"{status.phrase}\n".encode()]
