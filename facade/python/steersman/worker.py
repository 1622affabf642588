"""Runs a Python function as a worker: ``python -m steersman.worker MODULE FUNCTION`` in a pod with a mailbox."""

import importlib
import json
import os
import runpy
import signal
import sys
import traceback
from typing import Callable, List

from .mailbox import InputQueue, Mailbox, WorkerAPI
from .terminal import TERMINAL, Copy

#: Environment variable with the parameters of the function as JSON.
PARAMETERS = "STEERSMAN_PARAMETERS"
#: Environment variable with the script that is the module ``__main__``.
SCRIPT = "STEERSMAN_SCRIPT"


def _function(module: str, name: str) -> Callable:
    if module == "__main__" and os.environ.get(SCRIPT):
        # Like multiprocessing: code behind `if __name__ == "__main__"` does not run again.
        return runpy.run_path(os.environ[SCRIPT], run_name="__mp_main__")[name]
    return getattr(importlib.import_module(module), name)


def main(arguments: List[str]) -> int:
    module, name = arguments
    container = os.environ.get("STEERSMAN_POD", name)
    if os.environ.get(TERMINAL):
        sys.stdout = Copy(sys.stdout, os.environ[TERMINAL])
    # The mailbox signals the stop after the last message.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    try:
        function = _function(module, name)
        parameters = json.loads(os.environ.get(PARAMETERS) or "{}")
        mailbox = Mailbox()
        function(input_queue=InputQueue(mailbox), api_client=WorkerAPI(mailbox), **parameters)
    except Exception as error:
        print(f"Container {container} failed: {type(error).__name__}: {error}", flush=True)
        traceback.print_exc()
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
