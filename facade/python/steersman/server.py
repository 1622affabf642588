"""A private cluster: ``steer up`` as a child process that ends with the script, even if the script crashes.

As a program, this module runs between the two and stops the cluster when its standard input closes.
"""

import importlib.metadata
import os
import queue
import shutil
import signal
import subprocess
import sys
import threading
from typing import List, Optional

#: Timeout for starting and stopping a cluster, in seconds.
START_TIMEOUT = 60
STOP_TIMEOUT = 45


def program() -> str:
    """Returns the path of ``steer``: ``$STEER``, the program of the wheel, or the one on the ``PATH``."""
    found = os.environ.get("STEER") or _program_of_wheel() or shutil.which("steer")
    if not found:
        raise FileNotFoundError("steer is not on the PATH: install it, or set $STEER to its path")
    return found


def _program_of_wheel() -> Optional[str]:
    """Returns the program that was installed with this package. It is on the ``PATH`` only in an active environment."""
    try:
        files = importlib.metadata.files("steersman") or []
    except importlib.metadata.PackageNotFoundError:
        return None
    for file in files:
        if file.name == "steer":
            path = os.path.normpath(str(file.locate()))
            return path if os.path.isfile(path) else None
    return None


class Server:
    """A running ``steer up``."""

    def __init__(self, directory: str):
        self._log: List[str] = []
        self._ready: "queue.Queue[Optional[str]]" = queue.Queue()
        arguments = ["up", "--data-dir", os.path.join(directory, "data"), "--listen", "127.0.0.1:0"]
        environment = {**os.environ, "HOME": directory, "XDG_STATE_HOME": directory}
        self._child = subprocess.Popen(
            [sys.executable, os.path.abspath(__file__), program(), *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            env=environment,
            # Ctrl-C is handled by the script, which then stops the cluster.
            start_new_session=True,
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        try:
            self.kubeconfig = self._ready.get(timeout=START_TIMEOUT)
        except queue.Empty:
            self.kubeconfig = None
        if self.kubeconfig is None:
            self.stop()
            raise RuntimeError("the cluster did not start:\n" + "".join(self._log))

    def _read(self) -> None:
        for line in self._child.stdout or ():
            self._log = self._log[-200:] + [line]
            if line.startswith("ready: ") and " kubeconfig: " in line:
                self._ready.put(line.split(" kubeconfig: ", 1)[1].rstrip("\n"))
        self._ready.put(None)

    def stop(self) -> None:
        """Stops the cluster and its workers."""
        if self._child.stdin and not self._child.stdin.closed:
            self._child.stdin.close()
        try:
            self._child.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._child.kill()
        self._reader.join(1)
        if self._child.stdout:
            self._child.stdout.close()


def _guard(command: List[str]) -> int:
    """Runs a command until it ends or standard input closes."""
    child = subprocess.Popen(command, stdin=subprocess.DEVNULL)

    def stop() -> None:
        sys.stdin.read()
        child.send_signal(signal.SIGTERM)

    threading.Thread(target=stop, daemon=True).start()
    return child.wait()


if __name__ == "__main__":
    sys.exit(_guard(sys.argv[1:]))
