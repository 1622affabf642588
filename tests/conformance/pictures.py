"""Takes the pictures in `docs/pictures` from a running `steer`: see `cargo xtask generate pictures`."""

import html
import json
import platform
import subprocess
import sys
import textwrap
from base64 import b64decode
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cluster import Host, prepare, wait

DOCS = Path(__file__).resolve().parents[2] / "docs"
COLUMNS = 118
COLOURS = {"$": "#8ddbd2", "Error": "#ff9a8f"}
# The part of the overview with its headline and its problem. The README shows it at full size.
PROBLEM = {"x": 0, "y": 98, "width": 852, "height": 332, "scale": 1}


def terminal(text: str) -> str:
    """Returns the text of a terminal as SVG."""
    lines = [part for line in text.splitlines() for part in textwrap.wrap(line, COLUMNS, subsequent_indent=" " * 11)]
    rows = (
        f'<text x="16" y="{30 + 20 * row}" fill="{COLOURS.get(line.split()[0], "#e4ecec")}">{html.escape(line)}</text>'
        for row, line in enumerate(lines)
    )
    size = f'width="{COLUMNS * 8 + 24}" height="{len(lines) * 20 + 28}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="monospace" font-size="13">'
    return "\n".join(
        (head, "<style>text{white-space:pre}</style>", f'<rect {size} rx="8" fill="#12232b"/>', *rows, "</svg>\n")
    )


def screenshots(host: Host, chromium: Path, link: str, pictures: Path) -> None:
    """Writes the whole overview of the dashboard, and the part with its problem."""
    folders = [chromium / top / f"{platform.machine()}-linux-gnu" for top in ("usr/lib", "lib")]
    libraries = ":".join(f"{folder}:{folder}/pulseaudio" for folder in folders)
    # Chromium reads commands from descriptor 3, and responds on 4.
    command = host.command(
        *("sh", "-c", 'exec "$@" 3<&0 4>&1 >/dev/null 2>&1', "sh"),
        *("env", f"LD_LIBRARY_PATH={libraries}", chromium / "usr/lib/chromium/chromium"),
        *("--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--remote-debugging-pipe"),
    )
    with subprocess.Popen(command, env=host.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as browser:
        session: dict[str, str] = {}

        def call(method: str, **params: object) -> Any:
            assert browser.stdin and browser.stdout
            browser.stdin.write(json.dumps({"id": 1, "method": method, "params": params} | session).encode() + b"\0")
            browser.stdin.flush()
            text = bytearray()
            while byte := browser.stdout.read(1):
                if byte != b"\0":
                    text += byte
                elif "id" in (message := json.loads(text)):
                    return message["result"]
                else:
                    text.clear()
            raise RuntimeError("Chromium has ended")

        def shows(text: str) -> bool:
            return text in call("Runtime.evaluate", expression="document.body?.innerText")["result"].get("value", "")

        session |= call("Target.attachToTarget", flatten=True, **call("Target.createTarget", url=link))
        call("Emulation.setDeviceMetricsOverride", width=1280, height=650, deviceScaleFactor=1, mobile=False)
        wait(lambda: shows("was killed"), "the dashboard shows no problem")
        (pictures / "dashboard.png").write_bytes(b64decode(call("Page.captureScreenshot")["data"]))
        (pictures / "problem.png").write_bytes(b64decode(call("Page.captureScreenshot", clip=PROBLEM)["data"]))
        browser.terminate()


def main(steer: Path, chromium: Path, output: Path) -> None:
    prepare(output)
    pictures, examples = DOCS / "pictures", DOCS / "examples"
    with ExitStack() as stack:
        host = Host(stack, output, "node")
        host.run(
            *(steer, "simulate", "-f", examples / "simulate/web.yaml", "--nodes", examples / "simulate/nodes.yaml"),
            *("--trace", examples / "simulate/jobs.csv", "--fail=large-1@30m+1h", "--svg", pictures / "timeline.svg"),
        )
        # The example of memory, first with a limit that suffices.
        failing, working = examples / "memory.yaml", output / "memory.yaml"
        working.write_text(failing.read_text().replace("64Mi", "512Mi"))
        up = (steer, "up", "--config=/dev/null", "--nodes=3", "--wait")
        host.start_until("all ready", "steer", *up, "-f", examples / "shop.yaml", "-f", working)
        host.run(steer, "apply", "-f", failing)
        wait(lambda: host.run(steer, "why", "deploy/memory").startswith("Error"), "the example is not killed")
        found = subprocess.run(host.command(steer, "why"), env=host.environment, capture_output=True, check=False)
        (pictures / "why.svg").write_text(terminal(f"$ steer why\n{found.stdout.decode()}"))
        screenshots(host, chromium, host.run(steer, "dashboard").strip(), pictures)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
