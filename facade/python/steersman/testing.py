"""A cluster in memory for tests: ``steer test-cluster`` as a child process."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Optional, Union

from .server import START_TIMEOUT, program


class SteerError(Exception):
    """A failure of ``steer``. The message has its output."""


class Cluster:
    """A test cluster, which is ready when the constructor returns. It ends at ``stop``, or with this process.

    The arguments are the flags of ``steer test-cluster``.
    """

    def __init__(
        self, *, nodes: Optional[int] = None, api_only: bool = False, kubernetes_version: Optional[str] = None
    ):
        # Tests may change their working directory.
        self._program = os.path.abspath(shutil.which(program()) or program())
        command = [self._program, "test-cluster"]
        if nodes is not None:
            command.append(f"--nodes={nodes}")
        if api_only:
            command.append("--api-only")
        if kubernetes_version is not None:
            command.append(f"--kubernetes-version={kubernetes_version}")

        # The log is a file, since a pipe without a reader would block the cluster.
        with tempfile.TemporaryFile() as log:
            self._child = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                # After Ctrl-C, the teardown of other fixtures still needs the cluster.
                start_new_session=True,
            )
            assert self._child.stdout
            # The output ends when the cluster is ready, or when steer gives up.
            with self._child.stdout as output:
                kubeconfig = output.read()
            if not kubeconfig:
                status = self._child.wait(START_TIMEOUT)
                log.seek(0)
                reason = log.read().decode(errors="replace")
                raise SteerError(f"the test cluster did not start (exit code {status}):\n{reason}")

        self._directory = tempfile.TemporaryDirectory(prefix="steersman-")
        #: The file with the address and the credentials of the cluster.
        self.kubeconfig = Path(self._directory.name, "kubeconfig")
        self.kubeconfig.write_bytes(kubeconfig)

    def steer(self, *arguments: Union[str, Path], input: str = "", check: bool = True) -> str:
        """Runs ``steer`` against this cluster, and returns its standard output.

        If the command fails and ``check`` is true, raises SteerError.
        """
        result = subprocess.run(
            [self._program, *arguments],
            input=input,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            env={**os.environ, "KUBECONFIG": str(self.kubeconfig)},
        )
        if check and result.returncode != 0:
            line = " ".join(map(str, arguments))
            raise SteerError(f"`steer {line}` failed (exit code {result.returncode}):\n{result.stdout}{result.stderr}")
        return result.stdout

    def stop(self) -> None:
        """Stops the cluster, and deletes its kubeconfig."""
        # The cluster has nothing to save.
        self._child.kill()
        self._child.wait()
        self._directory.cleanup()

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
