"""Checks the manual's example of `supplied`, and options that are None, with mypy and pyright."""

import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SDK = Path(__file__).parents[1]

PROGRAM = """
from collections.abc import Callable
from typing import assert_type

from rowlock import Client, TaskOptions, schedule, task

class Session: ...

def with_session[**P, R](fn: Callable[P, R]) -> Callable[P, R]:
    return fn

{example}

@task(supplied="session", queue="sums")
@with_session
async def count(session: Session, table: str) -> int:
    return 0

@task(queue="sums")
def double(n: int) -> int:
    return 2 * n

assert_type(count.options(delay=1).enqueue("users").result(), int)
assert_type(count.receipt("id").result(), int)
double.enqueue()  # type: ignore[call-arg]

shared = TaskOptions(priority=9)
new = double.options(**shared).options(timeout=None).new(1).with_options(shared)
assert_type(new.options.get("queue", "default"), str)
Client().enqueue(new, unique=None)
schedule("nightly", "@daily", new, ending_at=None)
"""


class Supplied(unittest.TestCase):
    def test_the_example(self) -> None:
        [example] = re.findall(r"(?s)```python\n(@task\(supplied.*?)```", (SDK / "docs/values.md").read_text())
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "app.py").write_text(PROGRAM.format(example=example))
            Path(directory, "pyrightconfig.json").write_text('{"reportUnnecessaryTypeIgnoreComment": true}')
            Path(directory, "rowlock").symlink_to(SDK / "rowlock")
            for checker in (["mypy", "--strict", "--follow-imports=silent"], ["pyright", "--pythonpath", sys.executable]):
                with self.subTest(checker[0]):
                    command = [sys.executable, "-m", *checker, "app.py"]
                    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=600)
                    self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
