"""Runs every Python block of docs/guides/k4s.md, and looks for the output that the page shows."""

import io
import os
import pathlib
import re
import sys
import tempfile
import time
import unittest
from concurrent.futures import Future
from unittest import mock

PACKAGE = pathlib.Path(__file__).resolve().parents[1]
GUIDE = PACKAGE.parents[1] / "docs" / "guides" / "k4s.md"
#: How long output may take to appear, in seconds.
TIMEOUT = 60


def blocks():
    """Returns the section, the code and the expected lines of each block."""
    section, found = "", []
    parts = re.split(r"^```(\w*)\n(.*?)^```\n", GUIDE.read_text(encoding="utf-8"), flags=re.MULTILINE | re.DOTALL)
    previous = ""
    for text, language, code in zip(parts[::3], parts[1::3], parts[2::3]):
        section = ([section] + re.findall(r"^## (.*)$", text, flags=re.MULTILINE))[-1]
        if language == "python":
            found.append((section, code, []))
        elif language == "text" and previous == "python" and not text.strip():
            found[-1][2].extend(code.splitlines())
        previous = language
    return found


def shows(output, line):
    """Returns whether the output has this line of the page, in which ``…`` stands for any text."""
    return re.search(".*".join(map(re.escape, line.split("…"))), output) is not None


def patient(result):
    """Returns what waits for an answer as long as a busy machine needs."""
    return lambda future, timeout=None: result(future, TIMEOUT)


class Guide(unittest.TestCase):
    @mock.patch.object(Future, "result", patient(Future.result))
    def test_every_block_does_what_the_page_shows(self):
        sys.path.insert(0, str(PACKAGE))
        before, home, names = sys.stdout, os.getcwd(), {}
        sections = []
        with tempfile.TemporaryDirectory() as directory:
            os.chdir(directory)
            try:
                for section, code, expected in blocks():
                    sys.stdout = output = io.StringIO()
                    exec(compile(code, section, "exec"), names)
                    end = time.monotonic() + TIMEOUT
                    while missing := [line for line in expected if not shows(output.getvalue(), line)]:
                        if time.monotonic() > end:
                            self.fail(f"{section}: no {missing} in:\n{output.getvalue()}")
                        time.sleep(0.02)
                    sections.append(section)
            finally:
                sys.stdout = before
                if "cluster" in names:
                    names["cluster"].stop()
                os.chdir(home)
        self.assertGreaterEqual(len(set(sections)), 9)


if __name__ == "__main__":
    unittest.main()
