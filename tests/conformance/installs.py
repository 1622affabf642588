"""Installs and uses the packages of `cargo xtask dist`, without Rust or another `steer` on the `PATH`.

The tests for pytest, Jest and Vitest are those that `docs/guides/ci.md` shows. Only pip and npm get the network, to
fetch these test runners. Everything else runs in namespaces of its own, which needs root.
"""

import argparse
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from enclosure import enclose

ROOT = Path(__file__).resolve().parents[2]
PYTEST = "pytest==9.2.0"
NODE_RUNNERS = ["jest@30.5.2", "vitest@4.1.12"]
# The whole `PATH` of the user: Node, and the programs that npm and the install script call.
PROGRAMS = "cp curl dirname gzip head id mkdir mktemp mv node npm npx readlink rm sh sha256sum tar uname"
# Timeout of each command, in seconds.
TIMEOUT = 600


class User:
    """A user who has the packages, and a project in a folder with a space in its name."""

    def __init__(self, packages: Path, version: str, directory: Path) -> None:
        self.packages = packages
        self.version = version
        self.directory = directory
        self.project = directory / "my project"
        self.python = self.project / ".venv/bin/python"
        self.steer = self.project / ".venv/bin/steer"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("STEER")}
        self.environment.pop("PYTHONPATH", None)
        self.environment.pop("KUBECONFIG", None)
        self.environment.update(PATH=str(directory / "bin"), XDG_STATE_HOME=str(directory / "state"))

    def run(self, *command: str | Path, input: str = "") -> str:
        result = subprocess.run(
            command,
            cwd=self.project,
            env=self.environment,
            input=input,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT,
        )
        if result.returncode != 0:
            raise SystemExit(f"`{' '.join(map(str, command))}` failed:\n{result.stdout}")
        return result.stdout

    def expect(self, pattern: str, *command: str | Path, input: str = "") -> None:
        output = self.run(*command, input=input)
        if not re.search(pattern, output):
            raise SystemExit(f"`{' '.join(map(str, command))}` printed no {pattern!r}:\n{output}")


def example(name: str) -> str:
    """Returns the block of the guide whose first line is a comment with this file name."""
    guide = (ROOT / "docs/guides/ci.md").read_text()
    block = re.search(rf"^```\w+\n((?:#|//) {re.escape(name)}\n.*?)^```", guide, re.MULTILINE | re.DOTALL)
    if not block:
        raise SystemExit(f"docs/guides/ci.md shows no {name}")
    return block[1]


def install(user: User) -> None:
    (user.directory / "bin").mkdir()
    for name in PROGRAMS.split():
        program = shutil.which(name) or sys.exit(f"there is no {name} on the PATH")
        (user.directory / "bin" / name).symlink_to(program)
    (user.project / "deploy").mkdir(parents=True)
    shutil.copy(ROOT / "docs/examples/hello.yaml", user.project / "deploy")

    print("-- pip installs the wheel", flush=True)
    wheels = user.packages.glob(f"steersman-{user.version.replace('-', '')}-*_{platform.machine()}.whl")
    # An earlier build may have left a wheel for another glibc.
    wheel = max(wheels, key=lambda path: path.stat().st_mtime)
    user.run(sys.executable, "-m", "venv", ".venv")
    user.run(user.python, "-m", "pip", "install", "--only-binary=:all:", wheel, PYTEST)

    print("-- npm installs its packages, and again from the lock file", flush=True)
    cpu = user.run("node", "--print", "process.arch").strip()
    archives = [user.packages / f"{name}-{user.version}.tgz" for name in ["steersman", f"steersman-linux-{cpu}"]]
    (user.project / "package.json").write_text("{}")
    user.run("npm", "install", "--save-dev", "--ignore-scripts", "--no-audit", *archives, *NODE_RUNNERS)
    user.run("npm", "ci", "--ignore-scripts", "--no-audit")


def check_pytest(user: User) -> None:
    """pytest passes the tests of the guide, in an environment that is not activated"""
    (user.project / "test_hello.py").write_text(example("test_hello.py"))
    user.expect("2 passed", user.python, "-m", "pytest", "--strict-markers", "test_hello.py")


def check_workers(user: User) -> None:
    """the Python package runs a worker"""
    readme = (ROOT / "facade/python/README.md").read_text()
    script = next(block for block in re.findall(r"```python\n(.*?)```", readme, re.DOTALL) if "k4s" in block)
    (user.project / "script.py").write_text(script)
    user.expect("Hello", user.python, "script.py")


def check_node(user: User) -> None:
    """Jest and Vitest pass the test of the guide"""
    test = example("hello.test.js")
    (user.project / "hello.test.js").write_text(test)
    user.expect("1 passed", "npx", "--no", "vitest", "run")
    # The guide names these two changes for Jest.
    test = re.sub(r"import .* from 'vitest';\n", "", test)
    (user.project / "hello.test.js").write_text(re.sub(r"import (.*) from (.*);", r"const \1 = require(\2);", test))
    user.expect("1 passed", "npx", "--no", "jest")
    user.expect("Ready", "npx", "--no", "steer", "test-cluster", "--", "steer", "get", "nodes")


@contextmanager
def cluster(user: User) -> Iterator[None]:
    """Runs a cluster with the `steer` of the wheel."""
    user.run(user.steer, "up", "--detach")
    try:
        yield
    finally:
        user.run(user.steer, "down", "--delete-data")


def check_shop(user: User) -> None:
    """the steer of the wheel runs the shop"""
    with cluster(user):
        user.run(user.steer, "apply", "--wait", "--filename", ROOT / "docs/examples/shop.yaml")
        retries = ["--retry", "60", "--retry-delay", "1", "--retry-all-errors"]
        user.expect("shop-api", "curl", "--fail", "--insecure", "--noproxy", "*", *retries, "https://shop.localhost")


def check_image(user: User) -> None:
    """a container of the image runs a test cluster and a script"""
    container = {
        "name": "steer",
        "image": f"localhost/steersman:{user.version}",
        "args": ["test-cluster", "--", "sh", "-c", "steer get nodes | grep Ready"],
    }
    job = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "image"},
        "spec": {"backoffLimit": 0, "template": {"spec": {"restartPolicy": "Never", "containers": [container]}}},
    }
    with cluster(user):
        user.run(
            user.steer, "image", "load", user.packages / f"steersman-{user.version}-{platform.machine()}-image.tar"
        )
        user.run(user.steer, "apply", "--wait", "--filename", "-", input=json.dumps(job))
        user.expect("Ready", user.steer, "logs", "job/image")


def check_script(user: User) -> None:
    """the install script works beside the archive, and from a pipe with a URL"""
    script = user.packages / "install.sh"
    user.run("sh", script, "--prefix", "beside")
    serve = [sys.executable, "-u", "-m", "http.server", "--bind", "127.0.0.1", "8000"]
    with subprocess.Popen(serve, cwd=user.packages, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
        try:
            assert server.stdout
            # The server prints a line when it listens.
            server.stdout.readline()
            user.run("sh", "-c", "curl -fsS $0/install.sh | sh -s -- --from $0 --prefix piped", "http://127.0.0.1:8000")
        finally:
            server.terminate()
    for prefix in ["beside", "piped"]:
        user.expect(re.escape(user.version), user.project / prefix / "bin/steer", "--version")


def check(user: User) -> None:
    enclose()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    user.environment.update(HOME=str(user.directory), XDG_CONFIG_HOME=str(user.directory), NO_COLOR="1")
    user.environment.update(no_proxy="*", npm_config_offline="true")
    for step in [check_pytest, check_workers, check_node, check_shop, check_image, check_script]:
        print(f"-- {step.__doc__}", flush=True)
        step(user)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--packages", type=Path, required=True)
    parser.add_argument("--version", required=True)
    parser.add_argument("--installed-in", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if os.geteuid() != 0:
        raise SystemExit("the check of the packages needs root")
    if options.installed_in:
        check(User(options.packages.resolve(), options.version, options.installed_in))
        return
    with tempfile.TemporaryDirectory(prefix="installs-") as directory:
        install(User(options.packages.resolve(), options.version, Path(directory)))
        # `enclose` never returns in its caller, which has to remove the directory afterwards.
        sys.exit(subprocess.call([sys.executable, "-B", *sys.argv, "--installed-in", directory]))


if __name__ == "__main__":
    main()
