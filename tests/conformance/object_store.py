"""Serves `https://s3.example.com` for the guides, with the rclone in `STEERSMAN_RCLONE`."""

import os
import re
from pathlib import Path

from cluster import Host
from lets_encrypt import OBJECT_STORE, LetsEncrypt

# A guide gets the store by this address, and must use these credentials.
REQUEST = re.compile(f"s3:https://{OBJECT_STORE}")
CREDENTIALS = "YOUR-KEY,YOUR-SECRET"


def start(host: Host, authority: LetsEncrypt) -> None:
    buckets = host.directory.resolve() / "buckets"
    buckets.mkdir()
    tls = (f"--cert={authority.directory}/authority.crt", f"--key={authority.directory}/authority.key")
    rclone = Path(os.environ["STEERSMAN_RCLONE"]) / "rclone"
    host.start("rclone", rclone, "serve", "s3", "--addr=:443", f"--auth-key={CREDENTIALS}", *tls, buckets)
