"""Programs that work, and still write alarming logs. The argument selects one."""

import itertools
import json
import os
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable
from contextlib import closing

from serving import DatabaseError, OperationalError, Postgres, log, redis, serve

requests = itertools.count(1)


def database() -> Postgres:
    while True:
        try:
            return Postgres(os.environ["DATABASE_URL"])
        except OperationalError as error:
            log.error("Database is not available, retrying in 2s: %s", error)
            time.sleep(2)


def duplicates() -> Callable[[], object]:
    def register() -> None:
        with closing(database()) as connection:
            connection.execute("create table if not exists users (email text primary key)")
            try:
                connection.execute("insert into users values ('ann@example.com')")
            except DatabaseError as error:
                log.warning("User exists already: %s", error)

    database().close()
    return register


def late_database() -> Callable[[], object]:
    with closing(database()) as connection:
        connection.execute("select 1")
    return lambda: None


def retries() -> Callable[[], object]:
    def fetch() -> None:
        if next(requests) % 4 == 0:
            log.warning(
                "Retrying (Retry(total=2, connect=None, read=None)) after connection broken by "
                "'ConnectionResetError(104, 'Connection reset by peer')': /v1/rates"
            )
        redis("redis://cache", "INCR", "rates")

    return fetch


def optional_cache() -> Callable[[], object]:
    def read() -> None:
        try:
            redis("redis://memo:6379", "GET", "page")
        except OSError as error:
            log.warning("Optional cache memo:6379 is unavailable (%s), continuing without it", error)

    return read


def telemetry() -> Callable[[], object]:
    def export() -> None:
        while True:
            try:
                socket.create_connection(("localhost", 4317), 1).close()
            except OSError as error:
                log.error("Failed to export traces to localhost:4317, error: %s", error)
            time.sleep(10)

    threading.Thread(target=export, daemon=True).start()
    return lambda: None


def rare_errors() -> Callable[[], object]:
    return lambda: 1 / (next(requests) % 50)


def handled_traces() -> Callable[[], object]:
    def parse() -> None:
        try:
            json.loads("{theme: dark}" if next(requests) % 5 == 0 else "{}")
        except ValueError:
            log.exception("Invalid preferences cookie, using the defaults")

    return parse


def deprecations() -> Callable[[], object]:
    warnings.simplefilter("always")
    log.warning("This is a development server. Do not use it in a production deployment.")
    log.warning("Could not open /etc/app/local.ini: No such file or directory. Using the defaults")
    return lambda: warnings.warn("on_error is deprecated, and will fail in 3.0", DeprecationWarning, stacklevel=1)


def failed_logins() -> Callable[[], object]:
    return lambda: log.warning("Authentication failed for user admin%d: invalid password (401)", next(requests))


PROGRAMS = (
    *(duplicates, late_database, retries, optional_cache, telemetry),
    *(rare_errors, handled_traces, deprecations, failed_logins),
)
work = {program.__name__: program for program in PROGRAMS}[sys.argv[1]]()


def page(_: str) -> str:
    work()
    return "ok"


serve({"/": lambda _: "ok", "/page": page}, port=8080)
