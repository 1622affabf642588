"""A Flask site that logs the exception of each bad request. With `DB_PASSWORD`, it keeps its users in PostgreSQL."""

import os
from contextlib import closing
from typing import Any

from flask import Flask, request
from pg8000.native import Connection, DatabaseError
from werkzeug.exceptions import BadRequest

UNIQUE_VIOLATION = "23505"
application = Flask(__name__)


def search() -> str:
    return f"ok, {len(request.args['q'])} results"


def register() -> tuple[str, int]:
    with closing(Connection("postgres", host="db", password=os.environ["DB_PASSWORD"], timeout=3)) as database:
        database.run("create table if not exists users (name text primary key)")
        database.run("insert into users values ('admin') on conflict do nothing")
        try:
            database.run("insert into users values (:name)", name=request.args["name"])
        except DatabaseError as error:
            if error.args[0]["C"] != UNIQUE_VIOLATION:
                raise
            application.logger.exception("Registration failed")
            return "this name is taken", 409
    return "ok", 200


def reject(error: Any) -> Any:
    application.logger.exception("Exception on %s [%s]", request.path, request.method)
    return error


application.add_url_rule("/", "home", lambda: "ok")
application.add_url_rule("/search", view_func=search)
application.add_url_rule("/register", view_func=register, methods=["POST"])
application.register_error_handler(BadRequest, reject)
