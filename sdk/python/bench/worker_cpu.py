"""Measure the CPU time that the worker command spends on a task and on replacing a process, and Celery's beside it.

Usage: python bench/worker_cpu.py [--imports MODULE,…], with a `rowlock dev` server at ROWLOCK_ADDR. Celery is measured if it is
installed and redis-server is on the PATH. Each figure is the difference between two runs, counting all of a worker's processes.
"""

from __future__ import annotations

import argparse
import importlib.util
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

PRELUDE = """
import importlib, os
for name in os.environ["IMPORTS"].replace(",", " ").split():
    importlib.import_module(name)
def record():
    with open("done", "a") as f:
        f.write("x")
"""

ROWLOCK_APP = """
import rowlock
@rowlock.task(queue=os.environ["QUEUE"])
def work():
    record()
def fill(count):
    rowlock.default_client().enqueue_many(work.new() for _ in range(count))
"""

CELERY_APP = """
import celery
app = celery.Celery(broker="redis+socket://" + os.path.abspath("redis"))
app.conf.task_default_queue = os.environ["QUEUE"]
@app.task(name="work")
def work():
    record()
def fill(count):
    for _ in range(count):
        work.delay()
"""


@dataclass
class System:
    """An application and the command that runs it."""

    name: str
    source: str
    command: str

    def cpu(self, imports: str, tasks: int, *flags: str) -> float:
        """Return the CPU seconds of a worker that starts, runs the tasks and stops."""
        environment = os.environ | {"IMPORTS": imports, "QUEUE": uuid.uuid4().hex, "PYTHONWARNINGS": "ignore"}
        Path(f"{self.name}_app.py").write_text(PRELUDE + self.source)
        (done := Path("done")).write_text("")
        subprocess.run([sys.executable, "-c", f"import {self.name}_app as a; a.fill({tasks})"], env=environment, check=True)
        before = _children_cpu()
        command = [sys.executable, "-m", *self.command.split(), *flags]
        with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as worker:
            while done.stat().st_size < tasks:
                if worker.poll() is not None:
                    raise SystemExit(f"the worker of {self.name} has exited")
                time.sleep(0.05)
            worker.terminate()
        return _children_cpu() - before

    def report(self, options: argparse.Namespace) -> None:
        """Print the figures."""
        few, many = options.recycles, options.tasks
        base = self.cpu(options.imports, few, "--concurrency=1")
        per_recycle = (self.cpu(options.imports, few, "--concurrency=1", "--max-tasks-per-child=1", "--fork=true") - base) / few
        per_task = (self.cpu(options.imports, few + many, "--concurrency=1") - base) / many
        sys.stdout.write(f"{self.name:8} {per_recycle * 1e3:6.1f} ms per recycle {per_task * 1e6:6.0f} µs per task\n")


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    """Run the comparison."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--imports", default="", help="modules that the application imports, such as django.contrib.admin")
    parser.add_argument("--recycles", type=int, default=50)
    parser.add_argument("--tasks", type=int, default=5000)
    options = parser.parse_args()
    os.environ.setdefault("PYTHONPATH", str(Path(__file__).resolve().parents[1]))
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        System("rowlock", ROWLOCK_APP, "rowlock worker rowlock_app --log-level=warning").report(options)
        if importlib.util.find_spec("celery") and shutil.which("redis-server"):
            command = ["redis-server", "--port", "0", "--unixsocket", f"{directory}/redis", "--save", ""]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL) as redis:
                try:
                    System("celery", CELERY_APP, "celery -A celery_app worker --without-mingle --without-gossip").report(options)
                finally:
                    redis.terminate()


if __name__ == "__main__":
    main()
