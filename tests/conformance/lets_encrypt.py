"""Stands in for Let's Encrypt and for the name server of `example.com`, in the guides that order certificates.

`STEERSMAN_PEBBLE` and `STEERSMAN_BIND` name the directories with the unpacked packages, as for the tests of containers.
"""

import json
import os
import re
import subprocess
from pathlib import Path

import nginx
from cluster import Host, Word, wait
from stock_images import LIBRARIES

# A guide gets the stand-in by this flag or setting, or by the command that turns it on.
REQUEST = re.compile(r'acme-directory[ ="]+letsencrypt|steer environment init')
# The last part of the address of the stand-in.
NUMBER = 53
ADDRESS = f"192.0.2.{NUMBER}"
AUTHORITY = "acme-v02.api.letsencrypt.org"
# `object_store.py` uses the authority's own certificate, so that the hosts trust it too.
OBJECT_STORE = "s3.example.com"
OBJECT_STORE_NUMBER = 54
# The hosts have this key for dynamic updates, as if the reader had copied it from the name server.
KEY_FILE = "/etc/steersman/acme.key"
ZONE = f"$TTL 60\n@ SOA ns1 admin 1 60 60 60 60\n@ NS ns1\nns1 A {ADDRESS}\n"
NAMED_SETTINGS = """include "acme.key";
options { pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no; listen-on-v6 { none; }; };
controls { };
zone "letsencrypt.org" { type primary; file "authority.zone"; };
zone "example.com" {
    type primary;
    file "example.zone";
    update-policy { grant acme name _acme-challenge.example.com. TXT; };
};
"""
# Pebble has its directory at another path than Let's Encrypt.
PROXY = """
listen 443 ssl; ssl_certificate authority.crt; ssl_certificate_key authority.key;
rewrite ^/directory$ /dir;
location / { proxy_pass https://127.0.0.1:14000; proxy_set_header Host $host; }
"""
PEBBLE_SETTINGS = {
    "listenAddress": "127.0.0.1:14000",
    "managementListenAddress": "127.0.0.1:15000",
    "certificate": "authority.crt",
    "privateKey": "authority.key",
    "httpPort": 80,
    "tlsPort": 443,
}


class LetsEncrypt:
    """Pebble and BIND on a host with `ADDRESS`. `example.com` and all names below it lead to the address `site`."""

    def __init__(self, host: Host, site: str) -> None:
        self.host = host
        self.directory = host.directory.resolve()
        self.roots = self.directory / "roots.crt"
        self.start_name_server(site)
        self.start_authority()

    def in_directory(self, *words: Word) -> list[Word]:
        return ["env", f"--chdir={self.directory}", *words]

    def start_name_server(self, site: str) -> None:
        bind = Path(os.environ["STEERSMAN_BIND"])
        libraries = f"LD_LIBRARY_PATH={bind}/usr/{LIBRARIES}:{bind}/{LIBRARIES}"
        key = self.host.run("env", libraries, bind / "usr/sbin/tsig-keygen", "acme")
        (self.directory / "acme.key").write_text(key)
        (self.directory / "authority.zone").write_text(f"{ZONE}{AUTHORITY}. A {ADDRESS}\n")
        records = f"@ A {site}\n* A {site}\n{OBJECT_STORE}. A 192.0.2.{OBJECT_STORE_NUMBER}\n"
        (self.directory / "example.zone").write_text(ZONE + records)
        (self.directory / "named.conf").write_text(NAMED_SETTINGS)
        named = self.in_directory(libraries, bind / "usr/sbin/named", "-g", "-n", "1", "-c", "named.conf")
        self.host.start_until(" running\n", "named", *named)

    def start_authority(self) -> None:
        create = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={AUTHORITY}")
        names = ("-addext", f"subjectAltName=DNS:{AUTHORITY},DNS:{OBJECT_STORE},IP:127.0.0.1")
        files = ("-keyout", "authority.key", "-out", "authority.crt")
        subprocess.run([*create, *names, *files], cwd=self.directory, check=True, capture_output=True)
        (self.directory / "pebble.json").write_text(json.dumps({"pebble": PEBBLE_SETTINGS}))
        pebble = Path(os.environ["STEERSMAN_PEBBLE"]) / "usr/bin/pebble"
        # By default, Pebble adds delays and errors at random.
        steady = ("PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0")
        flags = ("-config", "pebble.json", "-dnsserver", f"{ADDRESS}:53")
        self.host.start("pebble", *self.in_directory(*steady, pebble, *flags))
        self.host.start("nginx", *nginx.command(self.directory, PROXY))
        wait(lambda: "newOrder" in self.get("https://127.0.0.1/directory"), f"no authority: see {self.directory}")
        # The root of the issued certificates is new at each start.
        wait(lambda: "END CERT" in self.get("https://127.0.0.1:15000/roots/0"), f"no root: see {self.directory}")
        own = (self.directory / "authority.crt").read_text()
        self.roots.write_text(own + self.get("https://127.0.0.1:15000/roots/0"))

    def get(self, url: str) -> str:
        """Returns the body of a response, or nothing if there is none."""
        curl = self.host.command("curl", "--silent", "--cacert", self.directory / "authority.crt", url)
        return subprocess.run(curl, env=self.host.environment, capture_output=True, text=True, check=False).stdout

    def serve(self, host: Host) -> None:
        """Lets a host ask the name server and trust the authority. It needs `overlay_etc`."""
        host.run("sh", "-c", f"echo nameserver {ADDRESS} > /etc/resolv.conf")
        host.run("install", "-D", "--mode=600", self.directory / "acme.key", KEY_FILE)
        host.environment["SSL_CERT_FILE"] = str(self.roots)
