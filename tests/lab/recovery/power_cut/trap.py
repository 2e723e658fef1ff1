"""Stops mfschunkserver in the middle of a replication or a truncation, so that a power cut hits it.

usage: trap.py DISK CANARY HOST PORT replication|truncation|journaled-truncation [CHUNK_ID...]

It waits for one byte from the test. It then watches the chunk files, and replies with the name of
the one whose operation it has stopped. A truncation is the renaming of one of the named chunks.
"""

import ctypes
import os
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator

IN_MODIFY, IN_MOVED_FROM, IN_MOVED_TO = 0x2, 0x40, 0x80
EVENT_HEADER = struct.Struct("iIII")
# A replica has version 0 until its replication is complete.
INCOMPLETE_SUFFIX = "_00000000.mfs"
# These are complete before the cut, so that it also finds copies that were just reported.
COMPLETED_REPLICATIONS = 3

disk, canary, host, port, moment, *truncated_chunks = sys.argv[1:]
chunkserver = int(subprocess.check_output(["pgrep", "-x", "mfschunkserver"]))


def watch_chunk_files() -> Iterator[tuple[int, str]]:
    """Yields the kind and the path of each change."""
    libc = ctypes.CDLL(None)
    inotify = libc.inotify_init()
    mask = IN_MODIFY | IN_MOVED_FROM | IN_MOVED_TO
    folders = [f"{disk}/{number:02X}" for number in range(256)]
    watches = {libc.inotify_add_watch(inotify, folder.encode(), mask): folder for folder in folders}

    while True:
        events = os.read(inotify, 65536)
        while events:
            watch, kind, _, length = EVENT_HEADER.unpack_from(events)
            name, events = events[EVENT_HEADER.size :][:length], events[EVENT_HEADER.size + length :]
            yield kind, os.path.join(watches[watch], name.rstrip(b"\0").decode())


def stop_chunkserver() -> str:
    """Returns the path of the chunk whose operation was stopped."""
    completed = 0
    for kind, path in watch_chunk_files():
        is_incomplete = path.endswith(INCOMPLETE_SUFFIX)
        completed += is_incomplete and kind == IN_MOVED_FROM
        if completed < COMPLETED_REPLICATIONS:
            continue

        if moment == "replication":
            is_hit = is_incomplete and kind == IN_MODIFY and has_data(path)
        else:
            is_hit = kind == IN_MOVED_TO and any(chunk in path for chunk in truncated_chunks)
        if is_hit:
            os.kill(chunkserver, signal.SIGSTOP)
            return path


def has_data(path: str) -> bool:
    return os.path.exists(path) and os.path.getsize(path) > 8192


canary_file = os.open(canary, os.O_WRONLY)
test = socket.create_connection((host, int(port)))
test.recv(1)

# The machine has one CPU, so the chunkserver makes no progress while this process handles an event.
# On Debian 13, only the root cgroup has a budget for real-time processes.
with open("/sys/fs/cgroup/cgroup.procs", "w") as root_cgroup:
    root_cgroup.write(str(os.getpid()))
os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(50))
stopped = stop_chunkserver()

if moment == "journaled-truncation":
    # Any other flush does the same: the new name is on the disk, and the chunk's data is not.
    os.fsync(os.open(os.path.dirname(stopped), os.O_RDONLY))
os.write(canary_file, b"cached")
test.sendall(f"{os.path.basename(stopped)}\n".encode())
