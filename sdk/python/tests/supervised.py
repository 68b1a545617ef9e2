"""The application of test_supervisor. Handlers record what happens in the files of their working directory."""

import asyncio
import ctypes
import fcntl
import logging
import multiprocessing
import os
import signal
import subprocess
import sys
import time
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from rowlock import Stopped, Worker, combine, current_task, steps, task

retained = []


def record(name, value=None):
    with open(name, "a") as f:
        f.write(f"{os.getpid() if value is None else value}\n")


def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)


class ErrorTracker(logging.Handler):
    """Sees what Sentry's logging integration sees."""

    def emit(self, entry):
        if entry.exc_info:
            record("errors", f"{entry.task_kind} {entry.exc_info[0].__name__}")


def track_errors():
    logging.root.addHandler(ErrorTracker(logging.ERROR))


def started():
    record("started")


async def stopped():
    await asyncio.sleep(0)
    record("stopped")


@asynccontextmanager
async def audit(running):
    yield
    record("audit", running.kind)


@task
def pid():
    return os.getpid()


@task
def gated(name: str):
    record(name)
    wait_for("gate")
    return os.getpid()


@task
async def gated_async(name: str):
    record(name)
    while not os.path.exists("gate"):  # noqa: ASYNC110, ASYNC240
        await asyncio.sleep(0.01)


@task
def hang(how: str):
    """Hold a lock that only the end of the process releases, so that an overlapping attempt notices."""
    lock = os.open("lock", os.O_CREAT | os.O_RDWR)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        record("overlap")
    if how == "subprocess":
        record("descendants", subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"]).pid)
    record("hanging")
    if how == "spin":
        try:
            while True:
                time.sleep(0.001)
        finally:
            record("interrupted")
    elif how == "sleep":
        time.sleep(600)
    else:
        ctypes.PyDLL(None).sleep(600)  # holds the interpreter lock


@task
async def hang_async(how: str):
    hang(how)


@task
async def cancel_threads(count: int):
    """Leave blocked threads behind, as timeouts do, and then use another."""
    loop = asyncio.get_running_loop()
    began = asyncio.Semaphore(0)

    def block():
        loop.call_soon_threadsafe(began.release)
        wait_for("unblock")

    for _ in range(count):
        call = asyncio.ensure_future(asyncio.to_thread(block))
        await began.acquire()
        with suppress(asyncio.TimeoutError):
            await asyncio.wait_for(call, 0.001)
    return await asyncio.to_thread(os.getpid)


@task
def note_lease():
    record("leases", f"{os.getpid()} {current_task().token}")
    wait_for("gate")


@task
def clean_up_slowly():
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # only the main thread may
    try:
        time.sleep(600)
    except Stopped as e:
        time.sleep(3)  # fixed wait: longer than the worker waits for a handler that has got no exception
        record("cleaned", e.cause)
        raise


@task
def collect_errors(catch_all: bool):
    caught = BaseException if catch_all else Exception
    record("collecting")
    try:
        while True:
            try:
                wait_for("nothing")
            except caught as e:
                retained.append(e)
    finally:
        record("interrupted")


@task
async def clean_up_forever():
    try:
        await asyncio.Event().wait()
    finally:
        try:
            await asyncio.Event().wait()
        finally:
            record("interrupted")


def poll_forever(name):
    try:
        record("polling")
        wait_for("gate")
    except Exception:
        record("failures")
    except BaseException:
        if name != "swallow":
            raise
    finally:
        record("cleaned", name)


@task
def poll(name: str):
    poll_forever(name)


@task
def poll_in_step(name: str):
    try:
        steps.run("poll", poll_forever, name)
    finally:
        steps.run("release", record, "released")


@task
def crash():
    record("crashes")
    os.kill(os.getpid(), 9)


@combine(size=2, wait="1h")
def size_of_call(items):
    return [len(items)] * len(items)


@task
def combined_after_crash():
    gated("waiting")
    return size_of_call(None)


@task
def leak(megabytes: int):
    retained.append(b"x" * (megabytes << 20))
    return os.getpid()


@task
def terminate_a_fork():
    process = multiprocessing.get_context("fork").Process(target=time.sleep, args=[600])
    process.start()
    process.terminate()
    process.join()
    return process.exitcode


@task
def large_result(n: int):
    current_task().progress(1, "\ud83d" + "é" * 600)
    wait_for("gate")
    return "x" * n


@task
def stop_worker():
    worker.stop()


worker = Worker([pid, stop_worker], queues=["from-code"], concurrency=3)

if Path("broken").exists():
    record("failed-imports")
    raise RuntimeError("the application is broken")
