"""Prints the output of workers on the terminal of the script that started them.

Workers on the same host send a copy of their output over a Unix socket. Their logs contain it as well.
"""

import os
import socket
import sys
import threading
from typing import Optional, TextIO

#: Environment variable with the path of the socket.
TERMINAL = "STEERSMAN_TERMINAL"


class Terminal:
    """Prints complete lines of workers as they arrive."""

    def __init__(self, directory: str):
        self.path = os.path.join(directory, "terminal")
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(self.path)
        threading.Thread(target=self._print, daemon=True).start()

    def _print(self) -> None:
        while True:
            try:
                text = self._socket.recv(1 << 16)
            except OSError:
                return
            if not text:
                return
            sys.stdout.write(text.decode("utf-8", "replace"))
            sys.stdout.flush()

    def close(self) -> None:
        """Prints what has arrived, without waiting."""
        try:
            self._socket.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
        self._socket.close()


class Copy:
    """A text stream that copies complete lines to the terminal of the script."""

    def __init__(self, stream: TextIO, path: str):
        self._stream = stream
        self._path = path
        self._line = ""
        self._lock = threading.Lock()
        self._socket: Optional[socket.socket] = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.settimeout(1)

    def write(self, text: str) -> int:
        with self._lock:
            self._stream.write(text)
            self._line += text
            end = self._line.rfind("\n") + 1
            lines, self._line = self._line[:end], self._line[end:]
            data = lines.encode("utf-8", "replace")
            for start in range(0, len(data), 1 << 15):
                self._send(data[start : start + (1 << 15)])
        if "\n" in text:
            self._stream.flush()
        return len(text)

    def _send(self, data: bytes) -> None:
        if self._socket is None:
            return
        try:
            self._socket.sendto(data, self._path)
        except OSError:
            # The script has ended, or runs on another host: the output is in the log.
            self._socket = None

    def __getattr__(self, name: str):
        return getattr(self._stream, name)
