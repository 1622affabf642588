"""Hides the namespaces of this machine from the tests.

Privileged pods of the e2e suite run commands on their host by entering the namespaces of process 1.
"""

import ctypes
import os
import signal
import subprocess
import sys
from typing import NoReturn

# From <linux/sched.h> and <linux/prctl.h>: the namespaces of mounts, host names, IPC, processes and the network.
NAMESPACES = 0x00020000 | 0x04000000 | 0x08000000 | 0x20000000 | 0x40000000
PR_SET_PDEATHSIG = 1


def enclose() -> None:
    """Returns in a new process, which sees no process of this machine, no network and an empty `/var/lib`.

    The caller exits with the status of that process. All programs that are still running then are killed.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    sys.stdout.flush()
    if libc.unshare(NAMESPACES) != 0:
        raise OSError(ctypes.get_errno(), "cannot create the namespaces of the tests")
    if first := os.fork():
        exit_with(first)
    # This is process 1. It reaps the shims, which outlive their parents.
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "--types=proc", "proc", "/proc"], check=True)
    subprocess.run(["mount", "--types=tmpfs", "tmpfs", "/var/lib"], check=True)
    if second := os.fork():
        exit_with(second)


def exit_with(child: int) -> NoReturn:
    """Reaps processes until the child has ended, and passes a request to stop on to the child."""
    # A terminal sends its interrupt to the child too.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: os.kill(child, signal.SIGTERM))
    while True:
        pid, status = os.wait()
        if pid == child:
            os._exit(0 if status == 0 else 1)
