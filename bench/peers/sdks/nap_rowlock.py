"""The handler of the scheduling benchmark; see bench/run/scheduling_worker.go."""

import os
import time

from rowlock import task

LOG = os.open(os.environ["BENCH_LOG"], os.O_APPEND | os.O_WRONLY)


@task
def nap(number: int, ms: int) -> None:
    start = time.time()
    if ms:
        time.sleep(ms / 1000)
    os.write(LOG, f"{number} {start} {time.time()} {os.getpid()}\n".encode())
