"""The images with real servers and frameworks, and the programs in `mutated/frameworks` that run on them.

`STEERSMAN_PYTHON_FRAMEWORKS` and `STEERSMAN_NODE_FRAMEWORKS` are the directories with the packages from PyPI and npm.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

import mutation_images
from mutation_images import unchecked
from oci import Entry
from stock_images import PATH, Image, data_files, matching, packaged, programs

SOURCES = Path(__file__).resolve().parent / "mutated/frameworks"
PYTHON = "python-frameworks:1"
EXPRESS = "express:5"
TOMCAT = "tomcat:10"
PHP = "php:8.2-apache"
CADDY = "caddy:2"
# Django's bundled applications are most of its files, and the site does not use them.
UNUSED = ("django/contrib/", "bin/")
TOMCAT_JARS = ("annotations-api", "api", "catalina", "coyote", "jaspic-api", "jni", "juli", "servlet-api", "util")
JAVA_MODULES = "java.desktop,java.instrument,java.management,java.naming,java.security.jgss,java.sql"
APACHE_MODULES = ("mod_mpm_prefork", "mod_authz_core", "mod_dir", "libphp8.2")


def sources(pattern: str) -> dict[str, Entry]:
    return mutation_images.sources(pattern, SOURCES)


def tree(directory: Path, target: str) -> dict[str, Entry]:
    files = (path for path in directory.rglob("*") if path.is_file())
    return {f"{target}/{path.relative_to(directory)}": Entry(path.read_bytes()) for path in files}


def python() -> Image:
    """Returns Python with its whole library, Django, Flask, Starlette, gunicorn and uvicorn."""
    home = Path(max(matching("usr/lib/python3.[0-9][0-9]/os.py"))).parent
    files = data_files(f"{home}/**/*.py", f"{home}/**/*[0-9].pyc") | programs(*matching(f"{home}/lib-dynload/*.so"))
    packages = tree(Path(os.environ["STEERSMAN_PYTHON_FRAMEWORKS"]), "app")
    files |= {path: entry for path, entry in packages.items() if not path.removeprefix("app/").startswith(UNUSED)}
    files |= {path: unchecked(entry) for path, entry in files.items() if path.endswith(".pyc")}
    return Image(mutation_images.backend().files | files | sources("*.py"), {"WorkingDir": "/app"})


def express() -> Image:
    modules = tree(Path(os.environ["STEERSMAN_NODE_FRAMEWORKS"]), "app/node_modules")
    return Image(
        mutation_images.frontend().files | modules | sources("*.js"), {"Cmd": ["node", "/app/express_site.js"]}
    )


def tomcat() -> Image:
    """Returns Debian's Tomcat on a runtime that is linked from this machine's JDK."""
    if not shutil.which("jlink"):
        raise RuntimeError("the healthy applications need a JDK, version 17 or later: put `jlink` on the PATH")
    jars = [f"usr/share/java/tomcat10-{name}.jar" for name in (*TOMCAT_JARS, "util-scan")]
    with tempfile.TemporaryDirectory() as directory:
        runtime = Path(directory, "java")
        classes = Path(directory, "classes")
        subprocess.run(["jlink", "--add-modules", JAVA_MODULES, "--output", runtime], check=True)
        # The archive of shared classes shortens each start.
        subprocess.run([runtime / "bin/java", "-Xshare:dump"], check=True, stdout=subprocess.DEVNULL)
        class_path = ":".join(str(packaged(jar)) for jar in jars)
        subprocess.run(["javac", "-cp", class_path, "-d", classes, SOURCES / "Shop.java"], check=True)
        needed = programs(*(str(runtime / name)[1:] for name in ("lib/server/libjvm.so", "lib/libjli.so")))
        files = {path: entry for path, entry in needed.items() if path.startswith("lib")}
        files |= tree(runtime, "opt/java") | tree(classes, "app") | data_files(*jars)
    command = [
        "java",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-Xmx64m",
        "-cp",
        "/app:/usr/share/java/*",
        "Shop",
    ]
    return Image(files, {"Env": [f"PATH={PATH}:/opt/java/bin"], "Cmd": command})


def php() -> Image:
    files = programs("usr/sbin/apache2", *(f"usr/lib/apache2/modules/{name}.so" for name in APACHE_MODULES))
    files |= data_files("usr/share/zoneinfo/UTC") | sources("*.php") | sources("httpd.conf")
    return Image(files, {"Cmd": ["apache2", "-f", "/app/httpd.conf", "-DFOREGROUND"], "StopSignal": "SIGWINCH"})


def caddy() -> Image:
    return Image(programs("usr/bin/caddy") | sources("Caddyfile"), {"Cmd": ["caddy", "run"], "WorkingDir": "/app"})


IMAGES: dict[str, Callable[[], Image]] = {PYTHON: python, EXPRESS: express, TOMCAT: tomcat, PHP: php, CADDY: caddy}
