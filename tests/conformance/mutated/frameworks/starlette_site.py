"""A Starlette API that logs each request without a valid JSON body as one line of JSON, with the traceback."""

import json
import time
import traceback
from typing import Any

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route


async def home(_: Any) -> Any:
    return PlainTextResponse("ok")


async def store(request: Any) -> Any:
    try:
        await request.json()
    except ValueError:
        entry = {"time": time.time(), "level": "error", "event": "request failed", "exception": traceback.format_exc()}
        print(json.dumps(entry), flush=True)
        return PlainTextResponse("invalid JSON", 422)
    return PlainTextResponse("ok")


application = Starlette(routes=[Route("/", home), Route("/events", store, methods=["POST"])])
