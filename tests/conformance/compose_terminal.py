"""Runs a command in a terminal and types into it: `compose_terminal.py COMMAND [TEXT KEYS]...`.

For each pair, this script waits until the command prints TEXT, and then types KEYS. KEYS can contain escapes, such as
`\\x03` for Ctrl-C. The script prints the terminal's output without control sequences, and then the exit code.
"""

import codecs
import os
import pty
import re
import select
import signal
import sys
import termios
import time

ROWS_AND_COLUMNS = (30, 100)
# Shorter than the limit for a whole step, so that a command that hangs still shows its output.
TIMEOUT_SECONDS = 60
CONTROL_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\x1b[78]|\r")


def read(terminal: int, deadline: float) -> bytes:
    """Returns more output, or nothing once the command has closed the terminal."""
    if not select.select([terminal], [], [], max(0, deadline - time.monotonic()))[0]:
        raise TimeoutError
    try:
        return os.read(terminal, 1 << 16)
    except OSError:
        return b""


def main() -> None:
    command, *dialogue = sys.argv[1:]
    child, terminal = pty.fork()
    if child == 0:
        termios.tcsetwinsize(0, ROWS_AND_COLUMNS)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execvpe("sh", ["sh", "-c", f"exec {command}"], os.environ | {"TERM": "xterm"})
    pending = list(zip(dialogue[::2], dialogue[1::2], strict=True))
    deadline = time.monotonic() + TIMEOUT_SECONDS
    output = b""
    answered = 0
    try:
        while more := read(terminal, deadline):
            output += more
            if pending and pending[0][0].encode() in output[answered:]:
                answered = len(output)
                os.write(terminal, codecs.decode(pending.pop(0)[1], "unicode_escape").encode())
    except TimeoutError:
        os.killpg(child, signal.SIGKILL)
    print(CONTROL_SEQUENCE.sub("", output.decode(errors="replace")))
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    # Report a signal the way a shell does.
    print(f"[exit code {code if code >= 0 else 128 - code}]")


if __name__ == "__main__":
    main()
