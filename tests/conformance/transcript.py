"""Reads the commands of a guide with their output, and the files that it shows.

A block of the language `console` is a terminal. `$ ` is the prompt of a user without root, and `root@NAME# ` is that
of root on the host NAME. A backslash continues a command. In its output, `…` stands for any text.
Another block whose first line is a comment with only a file name, such as `# web.yaml`, is a file.
"""

import re
from dataclasses import dataclass

PROMPT = re.compile(r"^(?:\$|root@(?P<host>[a-z0-9-]+)#) (?P<line>(?:.*\\\n)*.*)\n", re.MULTILINE)
BLOCK = re.compile(r"^```(?P<language>\w*)\n(?P<content>.*?)^```$", re.MULTILINE | re.DOTALL)
FILE_NAME = re.compile(r"# (?P<name>[\w./-]*\.\w+|[\w./-]*Dockerfile)\n")


@dataclass(frozen=True)
class Command:
    # None for the user without root.
    host: str | None
    line: str
    output: str


@dataclass(frozen=True)
class File:
    name: str
    content: str


Step = Command | File


def read(page: str) -> list[Step]:
    """Returns the steps of a page in their order."""
    steps: list[Step] = []
    for block in BLOCK.finditer(page):
        content = block["content"]
        if block["language"] == "console":
            prompts = list(PROMPT.finditer(content))
            if not prompts or prompts[0].start() != 0:
                raise ValueError(f"this block does not begin with a prompt:\n{content}")
            ends = [prompt.start() for prompt in prompts[1:]] + [len(content)]
            for prompt, end in zip(prompts, ends, strict=True):
                steps.append(Command(prompt["host"], prompt["line"], content[prompt.end() : end]))
        elif comment := FILE_NAME.match(content):
            steps.append(File(comment["name"], content))
    return steps


def hosts(steps: list[Step]) -> list[str | None]:
    """Returns the hosts in the order of their first commands."""
    return list(dict.fromkeys(step.host for step in steps if isinstance(step, Command)))


def mentions(steps: list[Step], pattern: re.Pattern[str]) -> bool:
    """Returns whether a command or a file has a pattern."""
    return any(pattern.search(step.line if isinstance(step, Command) else step.content) for step in steps)


def matches(printed: str, output: str) -> bool:
    """Returns whether an output is the printed one. Several spaces count as one, and empty lines do not count."""
    pattern = re.escape(plain(printed)).replace("…", ".*")
    # Dots in a line of their own also stand for no line at all.
    pattern = re.sub(r"(?m)^\.\*\\\n", "(?:.*\n)?", pattern)
    return re.fullmatch(pattern, plain(output), re.DOTALL) is not None


def plain(text: str) -> str:
    return "".join(" ".join(line.split()) + "\n" for line in text.splitlines() if line.strip())
