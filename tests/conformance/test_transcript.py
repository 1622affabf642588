"""Tests of the reader of guides."""

import re
import unittest

from transcript import Command, File, hosts, matches, mentions, read

PAGE = """Save this:
```yaml
# web.yaml
kind: Pod
```
```sh
steer up
```
```console
$ steer apply \\
    -f web.yaml
pod/web created
root@second# steer down
```
"""


class TranscriptTest(unittest.TestCase):
    def test_a_page_has_files_and_commands(self) -> None:
        apply = Command(None, "steer apply \\\n    -f web.yaml", "pod/web created\n")
        steps = [File("web.yaml", "# web.yaml\nkind: Pod\n"), apply, Command("second", "steer down", "")]
        self.assertEqual(read(PAGE), steps)

    def test_hosts_are_in_the_order_of_their_first_commands(self) -> None:
        self.assertEqual(hosts(read(PAGE + PAGE)), [None, "second"])

    def test_only_played_commands_and_files_ask_for_a_stand_in(self) -> None:
        for text, expected in (("steer down", True), ("kind: Pod", True), ("steer up", False), ("created", False)):
            self.assertEqual(mentions(read(PAGE), re.compile(text)), expected, text)

    def test_a_terminal_without_a_prompt_is_refused(self) -> None:
        with self.assertRaises(ValueError):
            read("```console\nsteer up\n```\n")

    def test_only_dots_match_other_text(self) -> None:
        for printed, output in (("a   b-…\n…\n", "a b-1\n"), ("…\nb\n", "b\n"), ("…\nb\n…\n", "a\nb\nc\n"), ("", "")):
            self.assertTrue(matches(printed, output), (printed, output))
        for printed, output in (("a\n", "a\nb\n"), ("a … c\n", "a b d\n"), ("…\nb\n", "ab\n"), ("", "a\n")):
            self.assertFalse(matches(printed, output), (printed, output))
