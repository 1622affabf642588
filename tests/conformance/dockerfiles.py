"""Build contexts in different styles, for comparing builders. They build on the stock images."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Style:
    dockerfile: str
    # Paths that end in `.sh` are executable, and a content that starts with `->` is a symbolic link.
    files: dict[str, str] = field(default_factory=dict)
    # Further keys of the service's `build`.
    build: dict[str, object] = field(default_factory=dict)


STYLES = {
    "static-site": Style(
        "FROM nginx:1.27\nCOPY site/ /usr/share/nginx/html/\nEXPOSE 80 443/udp\n",
        {"site/index.html": "Tea", "site/.well-known/a b": "", "site/thé/ü.txt": "ü", "site/home": "->index.html"},
    ),
    "multi-stage": Style(
        "FROM python:3 AS build\nCOPY make.py /\nRUN python3 /make.py > /page\n"
        "FROM nginx:1.27\nCOPY --from=build /page /usr/share/nginx/html/index.html\n"
        "COPY --from=redis:7 /usr/bin/redis-cli /usr/bin/\n",
        {"make.py": "print(*range(9))"},
    ),
    "non-root": Style(
        "FROM busybox:1\nRUN mkdir -m 700 /home && chown app /home\nUSER app\nWORKDIR /home\n"
        'COPY --chown=app:app run.sh .\nCOPY --chmod=600 run.sh private\nRUN ./run.sh > id\nCMD ["./run.sh"]\n',
        {"run.sh": "#!/bin/sh\nid -u\n"},
    ),
    "arguments-and-target": Style(
        'ARG BASE\nFROM ${BASE} AS base\nARG NAME=x OTHER=default\nENV GREETING="hi ${NAME}"\n'
        'RUN echo "$GREETING $OTHER" > /greeting\nFROM base AS test\nRUN false\n',
        build={"args": {"BASE": "busybox:1", "NAME": "a=b, c"}, "target": "base", "labels": {"team": "tea"}},
    ),
    "metadata": Style(
        'FROM busybox:1\nLABEL a=1 "b c"="2 3"\nVOLUME /data\nSTOPSIGNAL SIGINT\nSHELL ["/bin/sh", "-ec"]\n'
        'HEALTHCHECK --interval=5s --retries=2 CMD true\nONBUILD RUN true\nENTRYPOINT ["echo"]\nCMD hello\n'
    ),
    "ignore-rules": Style(
        "FROM busybox:1\nCOPY . /app\n",
        {
            ".dockerignore": "# Comment\n**/*.log\nnode_modules\n/docs/*\n!docs/keep.md\ncompose.yaml\n",
            **dict.fromkeys(("a.log", "src/b.log", "src/c.js", "node_modules/d", "src/node_modules/e"), "x"),
            **dict.fromkeys(("docs/keep.md", "docs/drop.md", "docs/deep/f"), "y"),
        },
    ),
    "wildcards-and-links": Style(
        "FROM busybox:1\nCOPY package*.json current/config /app/\nCOPY src/*/*.sh /scripts/\n",
        {
            **dict.fromkeys(("package.json", "package-lock.json", "v2/config", "src/a/one.sh", "src/b/two.sh"), "z"),
            "current": "->v2",
        },
    ),
    "mounts": Style(
        "FROM busybox:1\nRUN --mount=type=cache,target=/cache --mount=type=bind,source=list,target=/list \\\n"
        "  --mount=type=tmpfs,target=/scratch cp /list /cache/ && sort /cache/list > /sorted\n",
        {"list": "b\na\n"},
    ),
    "secret": Style(
        "FROM busybox:1\nRUN --mount=type=secret,id=token,required sha256sum < /run/secrets/token > /sum\n",
        build={"secrets": ["token"]},
    ),
    "deletions-and-special-files": Style(
        "FROM nginx:1.27\nRUN rm -r /etc/nginx/conf.d /bin/vi && mkdir /etc/nginx/conf.d && mkfifo /pipe\n"
        "RUN echo a > /a && ln /a /b && chmod 4755 /a && chown 12345:54321 /pipe && mv /usr/share/nginx /web\n"
    ),
    "scratch": Style(
        'FROM scratch\nCOPY --from=busybox:1 /bin/busybox /sh\nADD notes /\nENTRYPOINT ["/sh"]\n', {"notes": "n"}
    ),
    "other-dockerfile": Style(
        "FROM busybox:1\nRUN false\n",
        {
            "docker/Web": "# escape=`\r\nFROM busybox:1\r\nCOPY . /src\r\nRUN echo a `\r\n  b > /joined\r\n",
            "docker/Web.dockerignore": "*\n!main.c\n",
            "main.c": "int main;",
        },
        {"dockerfile": "docker/Web"},
    ),
}
