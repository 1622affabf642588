"""The programs whose volumes `copies.py` copies, and the checks that a copy shows one moment of each.

As a script, it runs one of the writers: `writers.py sqlite|mapped DIRECTORY`.
"""

import itertools
import mmap
import os
import random
import sqlite3
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

NOBODY = 65534
ACCOUNTS = 20_000
PAGES = 256
# Distance between the counters of the mapped file, in words of eight bytes.
STRIDE = mmap.PAGESIZE // 8
# A file that continues the counters of the mapped file for as long as it exists.
BALLAST = "ballast"

# pgbench with a checkpoint each second, and the log in a claim of its own. The arguments are the directories of
# the tables and of the log.
POSTGRES = """
set -e
export PGDATA=$1/data PGHOST=$1 PGUSER=postgres
[ -e $PGDATA ] || initdb --username=postgres --auth=trust --no-sync --locale=C --waldir=$2/wal --wal-segsize=1
rm -f $PGDATA/postmaster.pid $1/.s.PGSQL.*
postgres -k $1 -c listen_addresses= -c max_wal_size=16MB -c min_wal_size=2MB -c dynamic_shared_memory_type=mmap &
until pg_isready --quiet; do sleep 0.2; done
if [ ! -e $1/filled ]; then
    # The templates never change, and would be two thirds of the files.
    psql --quiet --command='update pg_database set datistemplate = false'
    dropdb template0 && dropdb template1
    pgbench --initialize --quiet
fi
sync $1 && touch $1/filled
while psql --quiet --command=checkpoint; do sleep 1; done &
# The history is replaced by its sum once a minute. Otherwise each copy would be larger than the one before.
while psql --quiet --command='with old as (delete from pgbench_history returning delta)
    insert into pgbench_history (delta) select sum(delta) from old' --command='vacuum full pgbench_history'
do sleep 60; done &
exec pgbench --no-vacuum --protocol=prepared --client=2 --rate=200 --time=1000000
"""

# Each transaction of pgbench adds the same amount to all four tables.
SUMS = """select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
    (select sum(bbalance) from pgbench_branches), (select coalesce(sum(delta), 0) from pgbench_history)"""


class WrongCopy(Exception):
    """A copy shows a state that its volume never had."""


def write_sqlite(directory: Path) -> None:
    """Moves amounts between accounts, whose sum stays 0."""
    database = sqlite3.connect(directory / "bank.db")
    database.executescript("pragma journal_mode = wal; pragma wal_autocheckpoint = 50")
    with database:
        database.execute("create table if not exists accounts (id integer primary key, balance integer, filler text)")
        rows = ((number, "x" * 200) for number in range(ACCOUNTS))
        database.executemany("insert or ignore into accounts values (?, 0, ?)", rows)
    (directory / "filled").touch()
    while True:
        amount = random.randint(1, 1000)
        with database:
            for change in (amount, -amount):
                account = random.randrange(ACCOUNTS)
                database.execute("update accounts set balance = balance + ? where id = ?", (change, account))
        time.sleep(0.002)


def check_sqlite(directory: Path) -> None:
    try:
        with closing(sqlite3.connect(directory / "bank.db")) as database:
            found = database.execute("pragma integrity_check").fetchone()
            found += database.execute("select count(*), sum(balance) from accounts").fetchone()
    except sqlite3.DatabaseError as error:
        raise WrongCopy(f"SQLite: {error}") from error
    if found != ("ok", ACCOUNTS, 0):
        raise WrongCopy(f"SQLite has the state, rows and sum {found}")


def write_mapped(directory: Path) -> None:
    """Counts in each page of a mapped file, in order. Most such writes change no time of the file."""
    path = directory / "counters"
    if not path.exists():
        path.write_bytes(bytes(PAGES * mmap.PAGESIZE))
    words = memoryview(mmap.mmap(os.open(path, os.O_RDWR), 0)).cast("Q")
    (directory / "filled").touch()
    # The pass that an earlier writer has begun is completed first.
    for count in itertools.count(words[0]):
        for page in range(PAGES):
            words[page * STRIDE] = count
            if page % 64 == 0:
                time.sleep(0.002)
        with suppress(FileNotFoundError):
            write_ballast(directory / BALLAST, count)


def write_ballast(path: Path, count: int) -> None:
    with path.open("r+b") as file:
        for offset in range(0, os.fstat(file.fileno()).st_size, mmap.PAGESIZE):
            os.pwrite(file.fileno(), count.to_bytes(8, sys.byteorder), offset)


def counters(directory: Path, name: str = "counters") -> list[int]:
    return list(memoryview((directory / name).read_bytes()).cast("Q")[::STRIDE])


def check_mapped(directory: Path, at_least: int) -> None:
    found = counters(directory)
    both = found + counters(directory, BALLAST) if (directory / BALLAST).exists() else found
    if len(found) != PAGES or both != sorted(both, reverse=True) or both[0] - both[-1] > 1:
        raise WrongCopy(f"the mapped file has the counters {[count for count, _ in itertools.groupby(both)]}")
    if found[-1] < at_least:
        raise WrongCopy(f"the mapped file has the counter {found[-1]}, but had {at_least} before the copy")


def check_postgres(tables: Path, log: Path, environment: dict[str, str]) -> None:
    """Lets PostgreSQL recover, as after a power cut, and compares the sums."""
    data = tables / "data"
    (data / "postmaster.pid").unlink(missing_ok=True)
    (data / "pg_wal").unlink()
    (data / "pg_wal").symlink_to(log / "wal")
    done = subprocess.run(
        ["postgres", "--single", "-F", "-D", data, "-c", "dynamic_shared_memory_type=mmap", "postgres"],
        input=SUMS.replace("\n", " ") + "\n",
        env=environment,
        cwd=tables,
        user=NOBODY,
        group=NOBODY,
        capture_output=True,
        text=True,
    )
    sums = [line.split('"')[1] for line in done.stdout.splitlines() if ' = "' in line]
    if done.returncode != 0 or len(sums) != 4 or len(set(sums)) != 1:
        raise WrongCopy(f"PostgreSQL has the sums {sums}:\n{done.stderr}")


if __name__ == "__main__":
    {"sqlite": write_sqlite, "mapped": write_mapped}[sys.argv[1]](Path(sys.argv[2]))
