"""Debian servers for the guides that use SSH. The QEMU in `STEERSMAN_QEMU` emulates one for each `root@192.0.2.N`."""

import os
import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

from cluster import NOBODY, Host, stop, wait

DESTINATION = re.compile(r"root@(192\.0\.2\.\d+)")
# Seconds for a command. An emulated machine is about ten times slower than this one.
TIMEOUT = 1200
# The hostnames, in the order in which a guide first mentions the servers.
NAMES = ("server", "worker", "replacement")
# On a busy host, the kernel's test of its timer can fail. Mitigations only slow the emulator down.
KERNEL_OPTIONS = "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet no_timer_check mitigations=off net.ifnames=0"
SSH_CONFIG = """IdentityFile {key}
StrictHostKeyChecking accept-new
UserKnownHostsFile {key}.known
LogLevel ERROR
"""


class Servers:
    """Starts each server when a command first mentions it. `laptop` needs `overlay_etc`."""

    def __init__(self, stack: ExitStack, image: Path, laptop: Host) -> None:
        self.stack = stack
        self.image = image
        self.laptop = laptop
        self.addresses: list[str] = []
        # What a real server would get from its provider and from the internet: text to append to files.
        self.files: dict[str, str] = {}
        key = shutil.copy(image / "login-key", laptop.directory.resolve())
        Path(f"{key}.known").touch()
        for file in (key, f"{key}.known"):
            os.chown(file, NOBODY, NOBODY)
        laptop.run("sh", "-c", 'echo "$0" > /etc/ssh/ssh_config', SSH_CONFIG.format(key=key))

    def start_those_in(self, line: str) -> None:
        for address in DESTINATION.findall(line):
            if address not in self.addresses:
                self.boot(address, NAMES[len(self.addresses)])
                self.addresses.append(address)
                self.prepare(address)

    def boot(self, address: str, name: str) -> None:
        number = int(address.rpartition(".")[2])
        disk = self.laptop.directory.with_name(f"{name}.disk")
        subprocess.run(["cp", "--sparse=always", self.image / "disk", disk], check=True)
        self.stack.callback(disk.unlink)
        subprocess.run(["ip", "tuntap", "add", name, "mode", "tap"], check=True)
        subprocess.run(["ip", "link", "set", name, "up", "master", "switch"], check=True)
        # This processor has no modern vector instructions, which are slower to emulate than plain code.
        command = [
            *(os.environ["STEERSMAN_QEMU"], "-accel", "tcg", "-cpu", "qemu64", "-m", "3G", "-nographic"),
            *("-drive", f"file={disk},format=raw,if=none,id=disk,cache=unsafe", "-device", "nvme,drive=disk,serial=1"),
            *("-nic", f"tap,ifname={name},script=no,model=virtio-net-pci,mac=02:00:00:00:00:{number:02x}"),
            *("-kernel", str(self.image / "kernel")),
            *("-append", f"{KERNEL_OPTIONS} systemd.hostname={name} systemd.setenv=ADDRESS={address}"),
        ]
        with disk.with_suffix(".log").open("wb") as log:
            self.stack.callback(stop, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def prepare(self, address: str) -> None:
        ssh = self.laptop.command("ssh", "-oConnectTimeout=10", f"root@{address}")

        def has_booted() -> bool:
            return subprocess.run([*ssh, "true"], capture_output=True, check=False).returncode == 0

        wait(has_booted, f"{address} does not boot: see the logs in {self.laptop.directory.parent}", TIMEOUT)
        script = "set -e\n"
        for path, text in self.files.items():
            script += f"mkdir -p {Path(path).parent}; echo {shlex.quote(text)} >> {path}\n"
        script += "ufw status | grep -q 'Status: active'; test -e /sys/fs/cgroup/cgroup.controllers; sync\n"
        subprocess.run([*ssh, "sh"], input=script, text=True, check=True)

    def set_service_environment(self, variables: dict[str, str]) -> None:
        lines = "".join(f"Environment={name}={value}\n" for name, value in variables.items())
        for unit in ("steersman", "steersman-agent"):
            self.files[f"/etc/systemd/system/{unit}.service.d/tests.conf"] = f"[Service]\n{lines}"
