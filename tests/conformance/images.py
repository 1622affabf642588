"""Stand-ins for the images of the e2e suite, from its own programs and Debian's packages.

They differ from the originals: glibc and Debian's busybox instead of Alpine, newer web servers, and no CoreDNS.
"""

import re
import shutil
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path

from cluster import HOST_PROGRAMS
from oci import Entry, Layer, Registry, layer

E2E = "e2e-test-images/"
LIBRARIES = ("lib/x86_64-linux-gnu", "usr/lib/x86_64-linux-gnu")
PASSWD = "root:x:0:0:root:/root:/bin/sh\nwww-data:x:33:33::/var/www:/bin/false\nnobody:x:65534:65534::/:/bin/false\n"
GROUP = "root:x:0:\nwww-data:x:33:\nnogroup:x:65534:\n"
# The test of image volumes looks for the name of the distribution.
OS_RELEASE = 'NAME="Stand-in for Alpine Linux"\n'

# Tests expect the messages of ash, and that `sh -c env` prints a variable such as `data-1`. Debian's ash drops those.
SHELL = """
#include <string.h>
#include <unistd.h>
int main(int count, char **arguments, char **variables) {
    for (; *variables; variables++)
        if ((*variables)[strcspn(*variables, "=-.!#$@ ")] != '=') execv("/bin/bash", arguments);
    return execv("/bin/busybox", arguments);
}
"""
PAUSE = """
#include <signal.h>
#include <unistd.h>
static void end(int number) { _exit(0); }
int main() {
    signal(SIGINT, end);
    signal(SIGTERM, end);
    signal(SIGCHLD, SIG_IGN);
    for (;;) pause();
}
"""
# Tests run commands on their host with `nsenter --mount=/rootfs/proc/1/ns/mnt`, but process 1 is on no host.
NSENTER = f"""#!/bin/sh
set -e
host=$(/rootfs{HOST_PROGRAMS}/pidof)
shift
PATH={HOST_PROGRAMS}:$PATH exec /usr/libexec/nsenter "--mount=/rootfs/proc/$host/ns/mnt" "$@"
"""
HTTPD_MODULES = {name: f"usr/lib/apache2/modules/mod_{name}.so" for name in ("mpm_event", "authz_core", "dir")}
HTTPD_SETTINGS = """
ServerRoot /usr/local/apache2
ServerName localhost
Listen 80
User www-data
Group www-data
StartServers 1
PidFile /tmp/httpd.pid
DefaultRuntimeDir /tmp
DocumentRoot /usr/local/apache2/htdocs
DirectoryIndex index.html
ErrorLog /proc/self/fd/2
CustomLog /proc/self/fd/1 "%h %t %r %>s"
"""
HTTPD_SCRIPT = b"#!/bin/sh\nexec /usr/local/apache2/bin/httpd -DFOREGROUND -f /usr/local/apache2/conf/httpd.conf\n"
NGINX_SETTINGS = "user www-data;\nevents {}\nhttp { server { listen 80; root /usr/share/nginx/html; } }\n"


class SuiteRegistry:
    """A registry that gives each image the tags that a build of the suite asks for."""

    def __init__(self, directory: Path, suite: Path) -> None:
        self.registry = Registry(directory)
        self.tags: defaultdict[str, set[str]] = defaultdict(set)
        for reference in subprocess.check_output([suite, "-list-images"], text=True).split():
            repository, _, tag = reference.removeprefix("registry.k8s.io/").rpartition(":")
            self.tags[repository].add(tag)

    def add(self, repository: str, layers: list[Layer], **config: object) -> None:
        """Adds an image, unless this version of the suite does not use it."""
        for tag in self.tags[repository]:
            # The label gives each tag its own digest.
            self.registry.add(f"{repository}:{tag}", layers, Labels={"version": tag}, **config)


def text(content: str) -> Entry:
    return Entry(content.encode(), mode=0o644)


def file(path: Path, mode: int = 0o755) -> Entry:
    return Entry(path.read_bytes(), mode=mode)


def compiled(source: str) -> Entry:
    with tempfile.TemporaryDirectory() as directory:
        program = Path(directory, "program")
        subprocess.run(["gcc", "-static", "-Os", "-s", "-xc", "-", "-o", program], input=source.encode(), check=True)
        return file(program)


def programs(root: Path, *paths: str) -> dict[str, Entry]:
    """Returns files below `root` with the libraries that they need. `a=b` puts the file b at a."""
    entries = {}
    pending = [(path.split("=")[0], path.split("=")[-1]) for path in paths]
    while pending:
        target, source = pending.pop()
        if target not in entries:
            entries[target] = file(root / source)
            section = subprocess.check_output(["readelf", "--dynamic", root / source], text=True)
            for name in re.findall(r"NEEDED.*\[(.*)\]", section):
                pending.append((f"{LIBRARIES[0]}/{name}", find_library(root, name)))
    return entries


def find_library(root: Path, name: str) -> str:
    return next(f"{folder}/{name}" for folder in LIBRARIES if (root / folder / name).exists())


def libraries(root: Path, *names: str) -> dict[str, Entry]:
    """Returns libraries below `root` with those that they need."""
    return programs(root, *(f"{LIBRARIES[0]}/{name}={find_library(root, name)}" for name in names))


def static_programs(*names: str) -> dict[str, Entry]:
    """Returns programs on `PATH` that need no libraries, such as conda-forge's builds of Go programs."""
    return {f"usr/local/bin/{name}": file(Path(shutil.which(name) or name)) for name in names}


def base_layer(root: Path) -> Layer:
    applets = subprocess.check_output([root / "bin/busybox", "--list"], text=True).split()
    return layer(
        {
            **{f"bin/{applet}": Entry(link="busybox") for applet in applets},
            **programs(root, "bin/busybox", "bin/mountpoint", "bin/pkill=usr/bin/pgrep"),
            **programs(root, *(f"bin/{name}=usr/bin/{name}" for name in ("printenv", "pgrep", "ipcs", "ipcmk"))),
            **{path: Entry() for path in ("dev", "home", "usr/sbin", "var/www")},
            "lib64/ld-linux-x86-64.so.2": Entry(link=f"/{LIBRARIES[0]}/ld-linux-x86-64.so.2"),
            "usr/bin/env": Entry(link="/bin/busybox"),
            "etc/passwd": text(PASSWD),
            "etc/group": text(GROUP),
            "etc/nsswitch.conf": text("hosts: files dns\n"),
            "tmp": Entry(mode=0o1777),
            "root": Entry(mode=0o700),
        }
    )


def write_agnhost(registry: SuiteRegistry, root: Path, built: Path, sources: Path, alpine: list[Layer]) -> None:
    """Writes the images with network tools."""
    clients = (f"usr/bin/{name}" for name in ("curl", "wget", "iperf", "dig", "nslookup", "host", "getent"))
    renamed = ("usr/bin/nc=bin/nc.openbsd", "sbin/ip=bin/ip", "sbin/ss=bin/ss", "usr/local/bin/iperf=usr/bin/iperf")
    network = [*alpine, layer(programs(root, "bin/bash", *clients, *renamed))]
    for name in ("jessie-dnsutils", "glibc-dns-testing"):
        registry.add(E2E + name, network, Cmd=["bash"])
    user = "user-defined-in-image"
    files = {
        **{name: file(sources / "agnhost/porter" / name, 0o644) for name in ("localhost.crt", "localhost.key")},
        **programs(root, "usr/libexec/nsenter=usr/bin/nsenter"),
        "usr/local/bin/nsenter": Entry(NSENTER.encode()),
        "agnhost": file(built / "agnhost"),
        "agnhost-2": Entry(link="agnhost"),
        "uploads": Entry(),
        "etc/passwd": text(f"{PASSWD}{user}:x:1000:1000::/home:/bin/sh\n"),
        "etc/group": text(f"{GROUP}{user}:x:1000:\ngroup-defined-in-image:x:50000:{user}\n"),
    }
    agnhost = [*network, layer(files)]
    registry.add(E2E + "agnhost", agnhost, Entrypoint=["/agnhost"], Cmd=["pause"])
    for pet in ("kitten", "nautilus"):
        pages = layer({path.name: file(path, 0o644) for path in (sources / pet / "html").iterdir()})
        registry.add(E2E + pet, [*agnhost, pages], Entrypoint=["/agnhost"], Cmd=["test-webserver"])


def nginx_files(root: Path) -> dict[str, Entry]:
    return {
        **programs(root, "usr/sbin/nginx"),
        "var/lib/nginx": Entry(),
        "var/log/nginx/access.log": Entry(link="/dev/stdout"),
        "var/log/nginx/error.log": Entry(link="/dev/stderr"),
        "usr/share/nginx/html/index.html": text("<h1>Welcome to nginx!</h1>\n"),
        "etc/nginx/nginx.conf": text(NGINX_SETTINGS),
    }


def write_web_servers(registry: SuiteRegistry, root: Path, alpine: list[Layer]) -> None:
    modules = "".join(f"LoadModule {name}_module /{path}\n" for name, path in HTTPD_MODULES.items())
    httpd = {
        **programs(root, "usr/local/apache2/bin/httpd=usr/sbin/apache2", f"{LIBRARIES[0]}/libgcc_s.so.1"),
        **programs(root, *HTTPD_MODULES.values()),
        "usr/local/apache2/htdocs/index.html": text("<html><body><h1>It works!</h1></body></html>\n"),
        "usr/local/apache2/conf/httpd.conf": text(modules + HTTPD_SETTINGS),
        "usr/local/bin/httpd-foreground": Entry(HTTPD_SCRIPT),
    }
    registry.add(E2E + "httpd", [*alpine, layer(httpd)], Cmd=["httpd-foreground"], WorkingDir="/usr/local/apache2")
    registry.add(E2E + "nginx", [*alpine, layer(nginx_files(root))], Cmd=["nginx", "-g", "daemon off;"])


def write_all(root: Path, built: Path, module: Path, directory: Path) -> None:
    """Writes all images. `root` has Debian's packages, and `built` the programs of the Go module in `module`."""
    registry = SuiteRegistry(directory, built / "e2e.test")
    locate = ["go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/kubernetes"]
    sources = Path(subprocess.check_output(locate, cwd=module, text=True).strip(), "test/images")
    base = base_layer(root)
    directories = {"run": Entry(), "var/run": Entry(link="../run"), "mnt": Entry(), "var/log": Entry()}
    alpine = [base, layer({**directories, "etc/os-release": text(OS_RELEASE)})]
    write_agnhost(registry, root, built, sources, alpine)
    write_web_servers(registry, root, alpine)
    shell = layer({**programs(root, "bin/bash"), "bin/sh": compiled(SHELL)})
    registry.add(E2E + "busybox", [base, shell], Cmd=["sh"])
    registry.add(E2E + "ipc-utils", alpine, Cmd=["/bin/sh"])
    registry.add(E2E + "nonroot", alpine, Cmd=["/bin/sh"], User="1234")
    setuid = layer({"usr/local/bin/nnp": file(built / "nonewprivs", 0o6755)})
    registry.add(E2E + "nonewprivs", [base, setuid], Cmd=["nnp"])
    for name in ("sample-apiserver", "regression-issue-74839"):
        registry.add(E2E + name, [*alpine, layer({name: file(built / name)})], Entrypoint=[f"/{name}"])
    registry.add("etcd", [base, layer({"usr/local/bin/etcd": file(built / "etcd")})], Cmd=["etcd"])
    registry.add("pause", [layer({"pause": compiled(PAUSE)})], Entrypoint=["/pause"], User="65535:65535")
