"""Builds the disk of a bare Debian server: systemd, sshd and ufw, which allows only SSH.

`STEERSMAN_MMDEBSTRAP` names the directory with that unpacked package.
"""

import hashlib
import os
import shutil
import subprocess
from pathlib import Path

PACKAGES = "ca-certificates,dbus,iproute2,kmod,linux-image-cloud-amd64,openssh-server,procps,sudo,systemd-sysv,udev,ufw"
# Runs in the new system. Its package repository is a folder with restic, because the machine has no internet.
CUSTOMIZE = """set -e
mkdir -p /var/local/packages /root/.ssh
cd /var/local/packages
apt-get -qq download restic
mv restic_*.deb restic.deb
dpkg-deb --field restic.deb > Packages
echo "Filename: ./restic.deb\nSize: $(stat -c %s restic.deb)\nSHA256: $(sha256sum restic.deb | cut -c -64)" >> Packages
echo 'deb [trusted=yes] file:/var/local/packages ./' > /etc/apt/sources.list
ssh-keygen -q -t ed25519 -N '' -f /login-key
mv /login-key.pub /root/.ssh/authorized_keys
sed -i 's/^ENABLED=no/ENABLED=yes/' /etc/ufw/ufw.conf
sed -i '/^### RULES ###/a \\\n### tuple ### allow tcp 22 0.0.0.0/0 any 0.0.0.0/0 in\\
-A ufw-user-input -p tcp --dport 22 -j ACCEPT' /etc/ufw/user.rules
cat > /etc/systemd/system/network.service <<'END'
[Unit]
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=modprobe virtio_pci
ExecStart=modprobe virtio_net
ExecStart=sh -c 'ip address add $ADDRESS/24 dev eth0 && ip link set eth0 up && ip route add default dev eth0'
[Install]
WantedBy=multi-user.target
END
systemctl enable network.service
systemctl mask apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service
rm /etc/hostname /etc/resolv.conf
"""


def build(cache: Path) -> Path:
    """Returns a directory with `disk`, `kernel` and root's `login-key`. It is built once."""
    directory = cache.resolve() / hashlib.sha256((PACKAGES + CUSTOMIZE).encode()).hexdigest()[:12]
    if (directory / "login-key").exists():
        return directory
    print(f"-- building a Debian server once into {directory}", flush=True)
    shutil.rmtree(cache, ignore_errors=True)
    root = directory / "root"
    root.mkdir(parents=True)
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirror = subprocess.check_output(query, text=True).split()[0]
    options = (
        *("--quiet", "--variant=apt", f"--include={PACKAGES}", "--dpkgopt=force-unsafe-io"),
        '--customize-hook=chroot "$1" sh -c "$CUSTOMIZE"',
    )
    program = Path(os.environ["STEERSMAN_MMDEBSTRAP"]) / "usr/bin/mmdebstrap"
    # The kernel has the drivers for its disk built in, so it needs no initial RAM disk.
    environment = os.environ | {"CUSTOMIZE": CUSTOMIZE, "INITRD": "No"}
    command = ["unshare", "--mount", str(program), *options, "bookworm", str(root), f"deb {mirror} bookworm main"]
    subprocess.run(command, env=environment, check=True)
    shutil.copy(next(root.glob("boot/vmlinuz-*")), directory / "kernel")
    key = (root / "login-key").rename(directory / "login-key.new")
    subprocess.run(["/sbin/mkfs.ext4", "-q", "-d", root, directory / "disk", "16G"], check=True)
    shutil.rmtree(root)
    key.rename(directory / "login-key")
    return directory
