"""The mailbox of a worker: JSON lines over the Unix socket that ``$STEERSMAN_MAILBOX`` names.

This module uses only the standard library and implements the whole protocol, which docs/guides/k4s.md describes.
"""

import json
import os
import queue
import socket
import threading
import time
from concurrent.futures import Future
from typing import Any, Dict, Optional

from .values import Values

#: Environment variable with the path of the socket.
MAILBOX = "STEERSMAN_MAILBOX"
#: Timeout for a message to another worker and its response, in seconds.
TIMEOUT = 30
#: Timeout for reconnecting, for example while the agent of the node restarts, in seconds.
AWAY = 60


class Mailbox:
    """A connection that reconnects by itself."""

    def __init__(self, path: Optional[str] = None, values: Optional[Values] = None):
        self._path = path or os.environ[MAILBOX]
        self._values = values or Values.from_environment()
        self._messages: "queue.Queue[Any]" = queue.Queue()
        self._calls: Dict[int, Future] = {}
        self._lock = threading.Lock()
        self._last = 0
        self._wanted = 0
        self._stopped = False
        self._socket = self._connect()
        threading.Thread(target=self._listen, daemon=True).start()

    def _connect(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.connect(self._path)
        return connection

    def _write(self, line: Dict[str, Any]) -> None:
        data = json.dumps(line).encode() + b"\n"
        with self._lock:
            self._socket.sendall(data)

    def _listen(self) -> None:
        while True:
            try:
                with self._socket.makefile("rb") as lines:
                    for line in lines:
                        self._take(json.loads(line))
            except (OSError, ValueError):
                pass
            self._socket.close()
            if self._stopped or not self._reconnect():
                self._stopped = True
                self._messages.put(None)
                return

    def _reconnect(self) -> bool:
        error = ConnectionError("the connection to the mailbox broke")
        calls, self._calls = self._calls, {}
        for call in calls.values():
            call.set_exception(error)
        end = time.monotonic() + AWAY
        while time.monotonic() < end:
            try:
                connection = self._connect()
            except OSError:
                time.sleep(0.2)
                continue
            with self._lock:
                self._socket = connection
            if self._wanted:
                self._write({"take": self._wanted})
            return True
        return False

    def _take(self, line: Dict[str, Any]) -> None:
        if "value" in line:
            self._wanted -= 1
            self._messages.put(line)
        elif line.get("stop"):
            self._stopped = True
            self._messages.put(None)
        elif "to" in line:
            call = self._calls.pop(line["to"], None)
            if call is None:
                return
            if "error" in line:
                unknown = line.get("reason") in ("NotFound", "NoEndpoint")
                kind = TimeoutError if line.get("reason") == "Deadline" else ValueError if unknown else RuntimeError
                call.set_exception(kind(line["error"]))
            else:
                call.set_result(line["answer"])

    def get(self, block: bool = True, timeout: Optional[float] = None) -> Any:
        """Returns the next message: a value, a value with the future for its response, or None if the worker must stop.

        Raises queue.Empty on a timeout.
        """
        if self._wanted == 0 and self._messages.empty() and not self._stopped:
            self._wanted += 1
            self._write({"take": 1})
        line = self._messages.get(block, timeout)
        if line is None:
            # Further calls return None as well.
            self._messages.put(None)
            return None
        try:
            value = self._values.read(line["value"])
        except ValueError as error:
            if "id" in line:
                self._write({"error": str(error), "to": line["id"]})
            else:
                print(error, flush=True)
            return self.get(block, timeout)
        if "id" not in line:
            return value
        answer: Future = Future()
        answer.add_done_callback(lambda done: self._answer(line["id"], done))
        return value, answer

    def _answer(self, question: int, answer: Future) -> None:
        error = answer.exception()
        if error is None:
            try:
                self._write({"answer": self._values.write(answer.result()), "to": question})
                return
            except TypeError as unwritable:
                error = unwritable
        self._write({"error": f"{type(error).__name__}: {error}", "to": question})

    def call(self, to: str, value: Any, expect_response: bool) -> Future:
        """Sends to another worker: ``pod/NAME`` or ``service/NAME``."""
        call: Future = Future()
        with self._lock:
            self._last += 1
            number = self._last
        self._calls[number] = call
        how = "ask" if expect_response else "send"
        self._write({how: to, "value": self._values.write(value), "id": number, "timeout": TIMEOUT})
        return call

    def read(self, value: Any) -> Any:
        """Returns the value of a response."""
        return self._values.read(value)


class InputQueue:
    """The input queue of a worker, like a ``queue.Queue``."""

    def __init__(self, mailbox: Mailbox):
        self._mailbox = mailbox

    def get(self, block: bool = True, timeout: Optional[float] = None) -> Any:
        return self._mailbox.get(block, timeout)

    def get_nowait(self) -> Any:
        return self._mailbox.get(False)


class WorkerAPI:
    """Sends messages to other workers."""

    def __init__(self, mailbox: Mailbox):
        self._mailbox = mailbox

    def send_to_container(self, container_name: str, value: Any, expect_response: bool = False) -> Optional[Future]:
        return self._send("pod/" + container_name, value, expect_response)

    def send_to_service(self, service_name: str, value: Any, expect_response: bool = False) -> Optional[Future]:
        return self._send("service/" + service_name, value, expect_response)

    def _send(self, to: str, value: Any, expect_response: bool) -> Optional[Future]:
        call = self._mailbox.call(to, value, expect_response)
        if not expect_response:
            call.result()
            return None
        answer: Future = Future()

        def arrived(done: Future) -> None:
            error = done.exception()
            try:
                if error is None:
                    answer.set_result(self._mailbox.read(done.result()))
            except ValueError as unreadable:
                error = unreadable
            if error is not None:
                answer.set_exception(error)

        call.add_done_callback(arrived)
        return answer
