"""Packs one build of `steer` as a wheel, npm packages and an OCI image, and writes the install script.

`cargo xtask dist` runs this. It prints the path of each file.
"""

import argparse
from pathlib import Path

import npm_packages
import oci_image
import wheel_package
from release import ROOT, Release


def write_script(version: str, output: Path) -> Path:
    script = output / "install.sh"
    script.write_text((ROOT / "tests/xtask/package/install.sh").read_text().replace("@VERSION@", version))
    script.chmod(0o755)
    return script


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--contents", type=Path, required=True, help="the directory with bin/steer and share")
    parser.add_argument("--version", required=True)
    parser.add_argument("--arch", choices=oci_image.ARCHITECTURES, required=True)
    parser.add_argument("--glibc", required=True, help="the oldest version that runs the program")
    parser.add_argument("--epoch", type=int, required=True, help="the time of the files")
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("base", type=Path, nargs="+", help="the Debian packages of the image")
    options = parser.parse_args()

    release = Release(options.contents, options.version, options.arch, options.glibc, options.epoch)
    files = [
        wheel_package.write(release, options.output),
        *npm_packages.write(release, options.output),
        oci_image.write(release, sorted(options.base), options.output),
        write_script(release.version, options.output),
    ]
    print(*files, sep="\n")


if __name__ == "__main__":
    main()
