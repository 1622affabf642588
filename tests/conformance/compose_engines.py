"""Docker and `steer`, each on a host of its own, behind the commands that they share."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from cluster import TIMEOUT, Host, Word, stop
from stock_images import LIBRARIES


@dataclass(frozen=True)
class Engine:
    """A host that runs Compose files."""

    host: Host
    compose_words: list[Word]
    load_words: list[Word]
    # Shuts the engine down cleanly, and starts it again.
    restart: Callable[[], None]

    def compose(self, folder: Path, *words: Word) -> subprocess.CompletedProcess[str]:
        """Runs a verb in a folder, and adds it to `commands.log` of the host."""
        return self.run(folder, [*self.compose_words, *words], " ".join(map(str, words)))

    def run(self, folder: Path, command: list[Word], title: str) -> subprocess.CompletedProcess[str]:
        """Runs any command in a folder, and adds it to the host's `commands.log` under a title."""
        ended = subprocess.run(
            self.host.command("env", f"--chdir={folder}", *command),
            env=self.host.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        with (self.host.directory / "commands.log").open("a") as log:
            log.write(f"$ {title}\n{ended.stdout}{ended.stderr}exit code {ended.returncode}\n\n")
        return ended

    def output(self, folder: Path, *words: Word) -> str:
        """Returns the output of a verb that has to succeed."""
        ended = self.compose(folder, *words)
        if ended.returncode != 0:
            raise RuntimeError(f"`{' '.join(map(str, words))}` has failed in {folder}: {ended.stderr}")
        return ended.stdout

    def load(self, archive: Path) -> None:
        command = self.host.command(*self.load_words, archive)
        subprocess.run(command, env=self.host.environment, capture_output=True, check=True)


def start_daemon(host: Host, ready: str, name: str, *words: Word) -> Callable[[], None]:
    """Starts a daemon, and returns a function that restarts it. Each start gets its own log."""
    starts = [host.start_until(ready, name, *words)]

    def restart() -> None:
        stop(starts[-1])
        starts.append(host.start_until(ready, f"{name}-{len(starts)}", *words))

    return restart


def install_shims(host: Host, steer: Path) -> None:
    """Turns a host into one without Docker, and installs `steer` there as `docker` and `docker-compose`."""
    for folder in os.get_exec_path():
        for name in ("docker", "docker-compose"):
            if installed := shutil.which(name, path=folder):
                host.run("mount", "--bind", "/dev/null", installed)
    shims = host.directory / "bin"
    shims.mkdir()
    host.environment["PATH"] = f"{shims}:{host.environment['PATH']}"
    host.run(steer, "shims", "install", "--dir", shims)


def start_steer(stack: ExitStack, directory: Path, steer: Path, *more_flags: str) -> Engine:
    host = Host(stack, directory, "steer")
    install_shims(host, steer)
    data = host.directory / "data"
    host.environment["KUBECONFIG"] = host.environment["STEER_DOCKER_KUBECONFIG"] = str(data / "kubeconfig")
    flags = ("--config=/dev/null", f"--data-dir={data}", "--dashboard=off", "--no-compose", *more_flags)
    restart = start_daemon(host, "ready: ", "steer", steer, "up", *flags)
    return Engine(host, [steer, "compose"], [steer, "image", "load", f"--data-dir={data}"], restart)


def start_docker(stack: ExitStack, directory: Path) -> Engine:
    """Starts the engine from the directories in `STEERSMAN_DOCKER`, with a socket and a data root of its own."""
    host = Host(stack, directory, "docker")
    roots = [Path(root) for root in os.environ["STEERSMAN_DOCKER"].split(":")]

    def in_roots(*names: str) -> str:
        return ":".join(str(root / name) for root in roots for name in names if (root / name).exists())

    # Debian's packages leave these names to their installation.
    links = host.directory / "bin"
    links.mkdir()
    (links / "iptables").symlink_to(in_roots("usr/sbin/xtables-nft-multi").split(":")[0])
    compose = os.environ["STEERSMAN_DOCKER_COMPOSE"]
    plugins = host.directory / ".docker/cli-plugins"
    plugins.mkdir(parents=True)
    for folder in (links, plugins):
        (folder / "docker-compose").symlink_to(compose)
    host.run("mount", "--types=tmpfs", "tmpfs", "/run")
    host.environment |= {
        "PATH": f"{links}:{in_roots('usr/bin', 'usr/sbin')}:{os.environ['PATH']}",
        "LD_LIBRARY_PATH": in_roots(f"usr/{LIBRARIES}", LIBRARIES),
        "XTABLES_LIBDIR": in_roots(f"usr/{LIBRARIES}/xtables").split(":")[0],
        "DOCKER_HOST": "unix:///run/compared.sock",
    }
    settings = host.directory / "daemon.json"
    # The engine would otherwise write its key to /etc, and containerd creates directories in /opt.
    settings.write_text(json.dumps({"deprecated-key-path": str(host.directory / "key.json")}))
    if not directory.resolve().is_relative_to("/opt"):
        host.run("mount", "--types=tmpfs", "tmpfs", "/opt")
    flags = (
        f"--config-file={settings}",
        f"--data-root={host.directory / 'data'}",
        f"--host={host.environment['DOCKER_HOST']}",
        "--cgroup-parent=/compared-docker",
    )
    restart = start_daemon(host, "API listen on", "dockerd", "dockerd", *flags)
    return Engine(host, [compose], ["docker", "load", "--quiet", "--input"], restart)
