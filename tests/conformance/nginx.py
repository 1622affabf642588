"""nginx as a proxy in front of a stand-in."""

from pathlib import Path

from cluster import Word
from stock_images import LIBRARIES, packaged, roots

TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def command(directory: Path, server: str) -> list[Word]:
    """Writes settings with this content of a block `server`, and returns the command that serves them."""
    paths = "".join(f"{name}_temp_path nginx-temporary; " for name in TEMPORARY)
    process = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
    (directory / "nginx.conf").write_text(f"{process}\nhttp {{ access_log off; {paths}\nserver {{ {server} }} }}\n")
    search = ":".join(str(root / prefix / LIBRARIES) for root in roots() for prefix in ("usr", ""))
    flags: list[Word] = ["-e", "stderr", "-p", directory, "-c", "nginx.conf"]
    return ["env", f"LD_LIBRARY_PATH={search}", packaged("usr/sbin/nginx"), *flags]
