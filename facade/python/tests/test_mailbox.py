"""The worker's side of its mailbox, against one that this test keeps."""

import json
import os
import pathlib
import queue
import socket
import sys
import tempfile
import unittest

PACKAGE = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(PACKAGE))

from steersman.mailbox import InputQueue, Mailbox  # noqa: E402
from steersman.values import Values  # noqa: E402


class Keeper:
    """A mailbox that speaks by hand."""

    def __init__(self, path):
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(path)
        self.listener.listen()

    def accept(self):
        self.connection, _ = self.listener.accept()
        self.connection.settimeout(30)
        self._lines = self.connection.makefile("rb")

    def read(self):
        return json.loads(self._lines.readline())

    def write(self, **line):
        self.connection.sendall(json.dumps(line).encode() + b"\n")

    def close(self):
        self._lines.close()
        self.connection.close()


class MailboxTest(unittest.TestCase):
    def test_a_broken_connection_is_opened_again_and_wants_what_it_wanted(self):
        with tempfile.TemporaryDirectory() as directory:
            keeper = Keeper(os.path.join(directory, "mailbox"))
            messages = InputQueue(Mailbox(os.path.join(directory, "mailbox"), Values(None)))
            keeper.accept()
            with self.assertRaises(queue.Empty):
                messages.get(timeout=0.01)
            self.assertEqual(keeper.read(), {"take": 1})
            keeper.close()
            keeper.accept()
            self.assertEqual(keeper.read(), {"take": 1})
            keeper.write(value="late", id=3)
            value, future = messages.get(timeout=30)
            future.set_result(value.upper())
            self.assertEqual(keeper.read(), {"answer": "LATE", "to": 3})
            keeper.write(stop=True)
            self.assertIsNone(messages.get(timeout=30))
            self.assertIsNone(messages.get(timeout=30), "it is told again")
            keeper.close()
            keeper.listener.close()

    def test_values_of_other_scripts_are_not_read(self):
        mine, other = Values(b"one key"), Values(b"another")
        written = mine.write((1, 2))
        self.assertEqual(mine.read(json.loads(json.dumps(written))), (1, 2))
        with self.assertRaises(ValueError):
            other.read(written)
        with self.assertRaises(TypeError):
            Values(None).write((1, 2))


if __name__ == "__main__":
    unittest.main()
