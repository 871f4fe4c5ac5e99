"""What the library knows about the origin of its process."""

import os
import sys
import time
from contextlib import suppress
from pathlib import Path

FORKED_WITHOUT_EXEC = 0x40
"""Linux sets this flag, PF_FORKNOEXEC, for a process that still runs its parent's program."""


def _read_start() -> float:
    """Return when the program started. Without Linux's /proc, the present time stands for that."""
    started = time.time()
    with suppress(OSError, AttributeError, IndexError, ValueError):
        booted = started - time.clock_gettime(time.CLOCK_BOOTTIME)
        process = "self"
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
    return started


STARTED_AT = int(_read_start() * 1000)
"""No data of this process is older than this time, in milliseconds since 1970. A fork inherits it with the data."""


def is_uwsgi_master() -> bool:
    """Return whether uWSGI forks its workers from this process."""
    master = getattr(sys.modules.get("uwsgi"), "masterpid", None)
    return bool(master and master() == os.getpid())
