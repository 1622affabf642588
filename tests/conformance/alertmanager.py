"""Runs Debian's Alertmanager for the guides that send alerts. It keeps them, and notifies no one.

`STEERSMAN_ALERTMANAGER` names the directory with the unpacked package.
"""

import json
import os
import re
from pathlib import Path

from cluster import Host

# A guide gets the program by this address.
REQUEST = re.compile(r"//alertmanager:9093")
# The last part of the address of its host.
NUMBER = 93
SETTINGS = {"route": {"receiver": "none"}, "receivers": [{"name": "none"}]}


def start(host: Host) -> None:
    root = Path(os.environ["STEERSMAN_ALERTMANAGER"])
    if root != Path("/"):
        # The program reads its templates from their installed place.
        host.run("mount", "--types=overlay", f"--options=lowerdir={root}/usr/share:/usr/share", "overlay", "/usr/share")
    directory = host.directory.resolve()
    settings = directory / "alertmanager.yml"
    settings.write_text(json.dumps(SETTINGS))
    flags = (f"--config.file={settings}", f"--storage.path={directory}", "--cluster.listen-address=")
    host.start_until("Listening on", "alertmanager", root / "usr/bin/prometheus-alertmanager", *flags)


def announce(host: Host) -> None:
    """Lets a host find Alertmanager by its name. It needs `overlay_etc`."""
    host.run("sh", "-c", f"echo 192.0.2.{NUMBER} alertmanager >> /etc/hosts")
