"""Tests of the packages and the install script, with a script in place of `steer`.

`cargo xtask dist --check` installs the real packages with pip and npm.
"""

import gzip
import hashlib
import json
import os
import platform
import subprocess
import sys
import tarfile
import tempfile
import tomllib
import unittest
from pathlib import Path

import npm_packages
import pack
import wheel_package
from release import ROOT, File, Release, compress

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
PROGRAM = b"#!/bin/sh\necho steer\n"


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="a $pace ")))
        contents = self.directory / "contents"
        files = {
            "bin/steer": PROGRAM,
            "share/doc/steersman/copyright": b"ours",
            "share/doc/steersman/licences-of-crates.gz": gzip.compress(b"theirs"),
        }
        for name, content in files.items():
            (contents / name).parent.mkdir(parents=True, exist_ok=True)
            (contents / name).write_bytes(content)
        self.release = Release(contents, VERSION, platform.machine(), "2.17", 1_700_000_000)


class PackagesTest(Case):
    def test_pip_installs_the_program_and_the_modules_of_the_wheel(self) -> None:
        wheel = wheel_package.write(self.release, self.directory)
        target = self.directory / "target"
        pip = [sys.executable, "-m", "pip", "install", "--no-index", "--no-deps", "--no-compile"]
        subprocess.run([*pip, "--target", target, wheel], check=True, capture_output=True)
        self.assertEqual(subprocess.check_output([target / "bin/steer"]), b"steer\n")
        for module in ["k4s.py", "steersman/pytest_plugin.py"]:
            self.assertTrue((target / module).is_file(), module)
        self.assertIn("[pytest11]", next(target.glob("*.dist-info/entry_points.txt")).read_text())

    def test_the_npm_helper_names_the_package_with_the_program(self) -> None:
        helper, program = map(manifest, npm_packages.write(self.release, self.directory))
        self.assertEqual(json.loads(helper)["peerDependencies"][json.loads(program)["name"]], VERSION)


def manifest(package: Path) -> bytes:
    with tarfile.open(package) as archive:
        file = archive.extractfile("package/package.json")
        assert file
        return file.read()


class ScriptTest(Case):
    def setUp(self) -> None:
        super().setUp()
        self.script = pack.write_script(VERSION, self.directory)
        self.prefix = self.directory / "prefix"
        self.name = f"steersman-{VERSION}-{self.release.arch}-linux"
        self.archive = self.directory / f"{self.name}.tar.gz"

    def publish(self, program: bytes) -> None:
        files = {"bin/steer": File(program, 0o755), "share/man/man1/steer.1.gz": File(), "lib/systemd/unit": File()}
        data = compress(self.release.tar({f"{self.name}/{path}": file for path, file in files.items()}))
        self.archive.write_bytes(data)
        Path(f"{self.archive}.sha256").write_text(f"{hashlib.sha256(data).hexdigest()}  {self.archive.name}\r\n")

    def install(self, *options: str) -> subprocess.CompletedProcess[str]:
        command: list[str | Path] = ["sh", self.script, "--prefix", self.prefix, *options]
        return subprocess.run(command, capture_output=True, text=True, env={"PATH": os.defpath})

    def installed(self) -> list[str]:
        return sorted(str(path.relative_to(self.prefix)) for path in self.prefix.rglob("*") if path.is_file())

    def assert_refused(self, message: str, *options: str) -> None:
        result = self.install(*options)
        self.assertEqual(result.returncode, 1)
        self.assertIn(message, result.stderr)

    def test_the_archive_beside_the_script_is_installed_and_updated(self) -> None:
        for program in [PROGRAM, PROGRAM + b"# newer\n"]:
            self.publish(program)
            result = self.install()
            self.assertEqual(result.returncode, 0, result.stderr)
            self.assertIn(f"{self.prefix}/bin", result.stdout)
            self.assertEqual((self.prefix / "bin/steer").read_bytes(), program)
            self.assertEqual(self.installed(), ["bin/kubectl-why", "bin/steer", "share/man/man1/steer.1.gz"])
            self.assertEqual((self.prefix / "bin/kubectl-why").readlink(), Path("steer"))

    def test_another_plugin_of_the_same_name_stays(self) -> None:
        plugin = self.prefix / "bin/kubectl-why"
        plugin.parent.mkdir(parents=True)
        plugin.write_text("another")
        self.publish(PROGRAM)
        self.assertEqual(self.install().returncode, 0)
        self.assertEqual(plugin.read_text(), "another")

    def test_a_damaged_archive_installs_nothing(self) -> None:
        self.publish(PROGRAM)
        self.archive.write_bytes(self.archive.read_bytes()[:-1])
        self.assert_refused("does not match its checksum")
        self.assertEqual(self.installed(), [])

    def test_a_program_that_does_not_run_leaves_the_old_one(self) -> None:
        self.publish(PROGRAM)
        self.install()
        self.publish(b"#!/absent/loader\n")
        self.assert_refused("does not run here")
        self.assertEqual((self.prefix / "bin/steer").read_bytes(), PROGRAM)

    def test_wrong_options_and_a_missing_archive_are_named(self) -> None:
        self.assert_refused("there is no option --to", "--to")
        self.assert_refused("--from needs a value", "--from")
        self.assert_refused(f"there is no {self.archive}")
