"""Runs independent workers as plain subprocesses where `pool` cannot: on Windows, and for a client with a custom caller."""

from __future__ import annotations

import argparse
import logging
import subprocess
import time
from collections.abc import Callable, Sequence

from rowlock._supervisor import launch

log = logging.getLogger("rowlock")

# Times are in seconds.
POLL_INTERVAL = 0.05
RESTART_DELAY = 1.0


def run(arguments: Sequence[str], options: argparse.Namespace, stop_requests: Callable[[], int]) -> int:
    """Run the command line in each process until all have exited, and return the first status that is not 0."""
    plain = [*launch.plain_command("from rowlock.__main__ import main; sys.exit(main())"), *arguments]
    command = launch.own_command() if options.rerun_launcher else plain
    running: list[subprocess.Popen[bytes]] = []
    start_times = [0.0] * options.processes
    status = forwarded = 0
    try:
        while running or start_times:
            if (requests := stop_requests()) > forwarded:
                forwarded = requests
                start_times = []
                for process in running:
                    process.terminate()
            while start_times and start_times[0] <= time.monotonic():
                del start_times[0]
                running.append(launch.start_subprocess(command, options.required_hooks))
            time.sleep(POLL_INTERVAL)
            for process in [p for p in running if p.poll() is not None]:
                running.remove(process)
                if forwarded:
                    continue
                if process.returncode in (0, 1, 2):  # it has finished, or has printed an error that a restart would repeat
                    status = status or process.returncode
                else:
                    log.warning("process %d exited with status %d: replacing it", process.pid, process.returncode)
                    start_times.append(time.monotonic() + RESTART_DELAY)
    finally:
        for process in running:
            process.terminate()
    return status
