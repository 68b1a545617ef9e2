"""Each example prints what it says, with a worker beside it, as a user would run them."""

from __future__ import annotations

import os
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.server import Server

PACKAGE = Path(__file__).parents[1]
# Run in a test of their own.
OTHERS = {"test_sign_up", "fastapi_app", "django_tasks", "billing"}


def run_example(directory: Path, name: str, environment: dict[str, str]) -> tuple[str, str]:
    """Run an example and return what it prints."""
    command = [sys.executable, f"{name}.py"]
    try:
        done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=60)
    except subprocess.TimeoutExpired as e:
        return str(e.stdout), f"it didn't end: {e.stderr!r}"
    return done.stdout, done.stderr


class Examples(unittest.TestCase):
    def setUp(self):
        self.examples = PACKAGE / "examples"

    def test_examples_print_what_they_say(self) -> None:
        server = Server()
        self.addCleanup(server.remove)
        environment = os.environ | {"ROWLOCK_URL": server.address, "PYTHONPATH": str(PACKAGE)}
        names = sorted(p.stem for p in self.examples.glob("*.py") if p.stem not in OTHERS)
        self.assertGreater(len(names), 10)
        worker = subprocess.Popen(
            [sys.executable, "-m", "rowlock", "worker", *(n for n in names if n != "middleware")],
            cwd=self.examples, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
        )  # fmt: skip
        assert worker.stderr is not None
        log = worker.stderr.readline()
        self.assertIn(" serves ", log)
        with ThreadPoolExecutor(4) as side_by_side:
            done = dict(
                zip(names, side_by_side.map(lambda name: run_example(self.examples, name, environment), names), strict=True)
            )
        worker.terminate()
        log += worker.communicate()[1]
        for name, (stdout, stderr) in done.items():
            with self.subTest(name):
                expected = (self.examples / f"{name}.py").read_text().split("\n# Output:\n")[1].replace("# ", "")
                self.assertEqual(stdout, expected, stderr + log)
        self.assertEqual(worker.returncode, 0, log)

    def test_the_test_example(self) -> None:
        environment = os.environ | {"ROWLOCK_URL": "", "PYTHONPATH": str(PACKAGE)}
        done = subprocess.run(
            [sys.executable, "-m", "unittest", "test_sign_up"], cwd=self.examples, env=environment, capture_output=True, text=True
        )
        self.assertIn("Ran 2 tests", done.stderr)
        self.assertEqual(done.returncode, 0, done.stderr)


if __name__ == "__main__":
    unittest.main()
