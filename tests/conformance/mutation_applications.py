"""The working applications in `mutated`: their files as trees, and the requests that show whether they work."""

import base64
import copy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

FOLDERS = Path(__file__).resolve().parent / "mutated"
COMPOSE = "compose.yaml"
MANIFESTS = "manifests.yaml"
# Each application has this password, in variables, URLs, arguments, files or Secrets.
PASSWORD = "plantedQxWvKzRmHtJbNd"
# The port of the Gateway that HTTPRoutes attach to.
GATEWAY_PORT = 8080
# The method of a request whose path is sent as it is, over a plain connection.
TCP = "TCP"

# The files by their names. The Compose file is a tree, the manifests are trees by `Kind/name`, and all others are text.
Files = dict[str, Any]


@dataclass(frozen=True)
class Request:
    """In the path and in the expected text, `{}` stands for a new number. Without a text, any response will do."""

    method: str
    path: str
    expected: str | None = None
    status: int = 200


@dataclass(frozen=True)
class Application:
    """In its files, `@HOST@` and `@PORT@` stand for the address at which one copy is reached."""

    name: str
    files: Files
    requests: tuple[Request, ...]
    # Further requests that begin after the first update of a healthy application, as if a bot had found the site.
    later_requests: tuple[Request, ...] = ()

    @property
    def is_compose(self) -> bool:
        return COMPOSE in self.files


def identity(item: Any) -> str:
    return f"{item['kind']}/{item.get('metadata', {}).get('name')}"


def read(name: str, *requests: Request) -> Application:
    paths = sorted(path for path in (FOLDERS / name).rglob("*") if path.is_file())
    files: Files = {str(path.relative_to(FOLDERS / name)): path.read_text() for path in paths}
    if COMPOSE in files:
        files[COMPOSE] = yaml.safe_load(files[COMPOSE])
    else:
        files[MANIFESTS] = {identity(item): item for item in yaml.safe_load_all(files[MANIFESTS])}
    return Application(name, files, requests)


def working() -> list[Application]:
    records = (Request("POST", "/api/add?{}", "created"), Request("GET", "/api/list", "{}"))
    vote = Request("POST", "/api/vote?{}", "counted-{}")
    return [
        read("notes", *records),
        read("orders", *records),
        read("votes", vote),
        read("polls", vote),
        read("wiki", Request("GET", "/", "<h1>"), Request("GET", "/wiki/edit?{}", "saved {}")),
        read("portal", Request("GET", "/overview", ": ")),
    ]


def for_releases() -> list[Application]:
    """Returns the extra applications for releases. They have a TCP service, a worker, a schedule and an HTTPRoute."""
    commands = f"AUTH {PASSWORD}\r\nRPUSH parcels {{0}}\r\nBLPOP done:{{0}} 5\r\nQUIT\r\n"
    return [read("depot", Request(TCP, commands, "counted-{}")), read("shelf", Request("GET", "/catalog/", "Books"))]


def encoded(item: Any) -> Any:
    """Returns a Secret with `data`, since an apply does not remove a key that `stringData` has lost."""
    if not isinstance(item.get("stringData"), dict):
        return item
    item = copy.deepcopy(item)
    item["data"] = {key: base64.b64encode(str(text).encode()).decode() for key, text in item.pop("stringData").items()}
    return item


def as_text(name: str, content: Any) -> str:
    if name == MANIFESTS:
        return str(yaml.safe_dump_all(map(encoded, content.values()), sort_keys=False))
    return str(yaml.safe_dump(content, sort_keys=False, width=200) if name == COMPOSE else content)


def workloads(files: Files) -> dict[str, Any]:
    """Returns the services of a Compose file, or the objects that have a template of pods."""
    if COMPOSE in files:
        return dict(files[COMPOSE].get("services", {}))
    return {name: item for name, item in files[MANIFESTS].items() if "template" in item.get("spec", {})}
