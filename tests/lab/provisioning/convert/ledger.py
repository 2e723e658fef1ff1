"""Commits numbered rows to a SQLite database that another client updates too.

usage: ledger.py DATABASE write | verify

`write` runs until /root/ledger/stop exists. It records each commit in /root/ledger/committed and
each error in /root/ledger/errors. It also holds a lock on an open, deleted file and on a file
beside the database. `verify` checks the database against these records.
"""

import fcntl
import os
import socket
import sqlite3
import sys
import time
from pathlib import Path

RECORDS = Path("/root/ledger")
CLIENT = socket.gethostname()


def connect(database: Path) -> sqlite3.Connection:
    return sqlite3.connect(database, timeout=900, isolation_level=None)


def record(name: str, line: str) -> None:
    with (RECORDS / name).open("a") as file:
        print(line, file=file)


def commit_row(connection: sqlite3.Connection, number: int) -> None:
    connection.execute("BEGIN IMMEDIATE")
    connection.execute("CREATE TABLE IF NOT EXISTS ledger (client, number, position)")
    connection.execute("INSERT INTO ledger SELECT ?, ?, count(*) FROM ledger", (CLIENT, number))
    connection.execute("COMMIT")


def write(database: Path) -> None:
    locked = database.with_name(f"{CLIENT}.lock").open("w")
    fcntl.lockf(locked, fcntl.LOCK_EX)

    deleted_path = database.with_name(f"{CLIENT}.deleted")
    deleted = os.open(deleted_path, os.O_RDWR | os.O_CREAT)
    deleted_path.unlink()

    connection = connect(database)
    number = 0
    while not (RECORDS / "stop").exists():
        number += 1
        began = time.monotonic()
        try:
            commit_row(connection, number)
            record("committed", f"{number} {time.monotonic() - began:.2f}")
            os.pwrite(deleted, b"%10d" % number, 0)
            if int(os.pread(deleted, 10, 0)) != number:
                record("errors", f"{number}: the open file has other content")
        except (sqlite3.Error, OSError) as error:
            record("errors", f"{number}: {error}")
            connection.rollback()
        time.sleep(0.4)


def verify(database: Path) -> None:
    committed = {int(line.split()[0]) for line in (RECORDS / "committed").read_text().splitlines()}
    errors = RECORDS / "errors"
    assert not errors.exists(), errors.read_text()[:2000]

    connection = connect(database)
    assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    rows = connection.execute("SELECT client, number, position FROM ledger").fetchall()
    lost = committed - {number for client, number, _ in rows if client == CLIENT}
    assert not lost, f"lost commits: {sorted(lost)}"
    assert sorted(row[2] for row in rows) == list(range(len(rows))), "two transactions overlapped"

    # POSIX locks belong to a process, so this one must be refused those of both writers.
    for path in database.parent.glob("*.lock"):
        try:
            fcntl.lockf(path.open("r+"), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            continue
        raise AssertionError(f"{path} is no longer locked")
    print(len(committed))


{"write": write, "verify": verify}[sys.argv[2]](Path(sys.argv[1]))
