"""What the library knows about the origin of its process."""

import os
import sys
import time
from contextlib import suppress
from functools import cache
from pathlib import Path

FORKED_WITHOUT_EXEC = 0x40
"""Linux sets this flag, PF_FORKNOEXEC, for a process that still runs its parent's program."""


@cache
def _read_start(process: str) -> int:
    """Return when the program of a process started. Without Linux's /proc, the present time stands for that."""
    started = time.time()
    with suppress(OSError, AttributeError, IndexError, ValueError):
        booted = started - time.clock_gettime(time.CLOCK_BOOTTIME)
        while True:
            # The fields follow the program's name, which can contain any byte. See proc_pid_stat(5).
            fields = Path("/proc", process, "stat").read_bytes().rpartition(b")")[2].split()
            if ticks := int(fields[19]):  # a sandbox can leave it at 0
                # The kernel rounds down, so a request from just before the start would seem to be missed.
                started = min(started, booted + (ticks + 1) / os.sysconf("SC_CLK_TCK"))
            if not int(fields[6]) & FORKED_WITHOUT_EXEC:
                break
            # A worker has its parent's data even if it imports this library only after the fork.
            process = fields[1].decode()
    return int(started * 1000)


STARTED_AT = _read_start("self")
"""When this program started, in milliseconds since 1970. A fork inherits it with the data."""


def oldest_data() -> int:
    """Return a time that no data of this process is older than, like STARTED_AT.

    With forkserver and spawn, a process of multiprocessing gets its arguments from a program that started earlier. It
    learns its parent only after it has imported the main module, and with it this library.
    """
    module = sys.modules.get("multiprocessing.process")
    parent = module and module.parent_process()
    return min(STARTED_AT, _read_start(str(parent.pid))) if parent else STARTED_AT


def is_uwsgi_master() -> bool:
    """Return whether uWSGI forks its workers from this process."""
    master = getattr(sys.modules.get("uwsgi"), "masterpid", None)
    return bool(master and master() == os.getpid())
