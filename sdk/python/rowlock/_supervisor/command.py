"""The main process of the worker command. It holds the session and never runs the application's code."""

from __future__ import annotations

import argparse
import dataclasses
import logging
import math
import os
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

from rowlock import errors
from rowlock._http import Transport
from rowlock._supervisor import health, launch, subprocesses
from rowlock._supervisor.pool import ProcessPool, StartupError
from rowlock._worker.dispatcher import Dispatcher
from rowlock._worker.executor import Settings
from rowlock._worker.loop import Loop
from rowlock._worker.signals import StopSignals
from rowlock.client import Client

log = logging.getLogger("rowlock")

SCAN_INTERVAL = 0.5  # seconds between two scans for changed files
MAX_LEASES = 4096  # per session, on the servers


class UnsupervisableError(Exception):
    """The application cannot run in supervised processes. The message says why."""


def run(options: argparse.Namespace, arguments: Sequence[str] | None = None) -> int:
    """Run the worker until it stops, and return the exit status. With `arguments`, run those in plain subprocesses instead."""
    run_once = partial(_run_pool, options) if arguments is None else partial(subprocesses.run, arguments, options)
    with StopSignals() as signals:
        if options.reload:
            _run_with_reload(run_once, signals)
            return 0
        return run_once(lambda: signals.count)


def _run_pool(options: argparse.Namespace, stop_requests: Callable[[], int]) -> int:
    drained = False
    with closing(Loop()) as loop, ExitStack() as stack:
        pool = ProcessPool(loop, options)
        stack.enter_context(health.serving(options.health_addr, pool.problem, pool.is_announced))
        try:
            if (ready := pool.open(stop_requests)) is None:
                return 0
            if ready.config is None:
                raise UnsupervisableError("they cannot use a Client with a custom caller")
            launch.require_hooks(options.required_hooks, ready.hooks)
            options.required_hooks.clear()  # after a reload, the application may have other hooks
            settings = _scaled(ready.settings, options.processes)
            pool.quota = ready.settings.max_tasks or math.inf
            with Client(caller=Transport(ready.config, attempt_timeout=ready.attempt_timeout)) as client:
                dispatcher = Dispatcher(client, settings, loop, pool, stop_requests)
                dispatcher.run()
            drained = dispatcher.drained
        except StartupError as e:
            # What the program did before it called the command may not be repeatable, such as binding a port.
            imported = not options.rerun_launcher and any(target.partition(":")[0] in sys.modules for target in options.targets)
            if (e.in_launcher or imported) and e.status >= 0:
                raise UnsupervisableError(f"what {sys.argv[0]} sets up fails in a second process") from None
            raise
        finally:
            pool.close(drained)
    if drained:
        log.info("an operator drained this worker")
    elif dispatcher.reached_max_tasks and options.multiprocess:
        log.info(
            "exiting after %d tasks because of --max-tasks: to replace processes instead, use --max-tasks-per-child",
            settings.max_tasks,
        )
    return 0


def _scaled(settings: Settings, processes: int) -> Settings:
    """Convert the task limits, which apply to each process, into those of the shared session."""
    queues = [q | {"max_running": min(q["max_running"] * processes, MAX_LEASES)} for q in settings.info["queues"]]
    return dataclasses.replace(
        settings,
        info=settings.info | {"queues": queues},
        max_tasks=settings.max_tasks * processes,
        prefetch=None if settings.prefetch is None else settings.prefetch * processes,
    )


def _run_with_reload(run_once: Callable[[Callable[[], int]], int], signals: StopSignals) -> None:
    changed = threading.Event()
    done = threading.Event()

    def watch(seen: dict[str, int]) -> None:
        while not done.wait(SCAN_INTERVAL):
            if (current := dict(_source_files())) != seen:
                log.info("%s changed: restarting", os.path.relpath(min(path for path, _ in current.items() ^ seen.items())))
                seen = current
                changed.set()

    threading.Thread(target=watch, args=[dict(_source_files())], name="rowlock-reload", daemon=True).start()
    try:
        while not signals.count:
            changed.clear()
            try:
                run_once(lambda: signals.count or changed.is_set())
            except (StartupError, errors.RowlockError) as e:
                log.error("%s", e)
            if not signals.count and not changed.is_set():
                log.warning("the worker has stopped: it restarts when a file changes")
            while not signals.count and not changed.wait(0.1):
                pass
    finally:
        done.set()


def _source_files() -> Iterator[tuple[str, int]]:
    """Yield the application's Python files below the working directory, with their modification times."""
    for directory, subdirectories, names in os.walk("."):
        subdirectories[:] = [
            d
            for d in subdirectories
            if d[0] != "." and d not in ("__pycache__", "node_modules") and not Path(directory, d, "pyvenv.cfg").exists()
        ]
        for name in names:
            if name.endswith(".py"):
                path = os.path.join(directory, name)
                with suppress(OSError):  # it was just removed
                    yield path, os.stat(path).st_mtime_ns


def available_cpus(cgroup: Path = Path("/sys/fs/cgroup")) -> int:
    """Return the number of CPUs that this process may use, given its affinity and its container's CPU limit."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for files in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):  # cgroup v2 and v1
        with suppress(OSError, ValueError):  # no such file, or "max"
            quota, period = map(int, " ".join((cgroup / name).read_text() for name in files).split())
            if quota > 0 and period > 0:
                count = min(count, math.ceil(quota / period))
    return count
