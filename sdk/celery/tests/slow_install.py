"""Installs the package from a wheel and as documented, and uses it outside the checkout. Celery comes from this environment."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests import PACKAGE
from tests.harness import Case, Process

ROOT = PACKAGE.parents[1]
# pip inverts the second variable: "0" disables build isolation, which would download setuptools.
OFFLINE = {"PIP_NO_INDEX": "1", "PIP_NO_BUILD_ISOLATION": "0"}

APPLICATION = """
from celery import Celery

app = Celery("app", backend="rpc://")

@app.task
def add(a, b):
    return a + b
"""

CHECK = """
import sys
from importlib.metadata import requires, version
from pathlib import Path

import app
print(app.add.delay(2, 3).get(timeout=90))

installed = Path(sys.modules["rowlock_celery"].__file__).parent
assert installed.is_relative_to(sys.prefix), installed
assert (installed / "py.typed").exists()
assert f"rowlock=={version('rowlock')}" in requires("rowlock-celery")
assert version("rowlock-celery") == version("rowlock")
"""


class Install(Case):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name).resolve()
        self.environment = {k: v for k, v in os.environ.items() if k != "PYTHONPATH" and not k.startswith("GIT_")} | OFFLINE

        # A copy of what git would commit, so that uncommitted changes are tested and ignored files are not.
        self.repository = self.dir / "repository"
        names = self.run_in(ROOT, "git", "ls-files", "-zco", "--exclude-standard", "sdk/python", "sdk/celery", "docs")
        for name in names.split("\0")[:-1]:
            if (ROOT / name).exists():
                (self.repository / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.repository / name)

    def run_in(self, directory, *command):
        done = subprocess.run(command, cwd=directory, env=self.environment, capture_output=True, text=True, timeout=600)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def new_environment(self):
        self.run_in(self.dir, sys.executable, "-m", "venv", "--clear", "--without-pip", "--system-site-packages", "venv")
        self.environment["PATH"] = f"{self.dir}/venv/bin{os.pathsep}{os.environ['PATH']}"

    def use(self):
        (self.dir / "app.py").write_text(APPLICATION)
        self.environment["CELERY_BROKER_URL"] = f"rowlock://{self.server.address}?timeout=60"
        worker = Process(["python", "-m", "celery", "-A", "app", "worker", "-c", "1"], self.environment, self.dir / "worker.log")
        try:
            self.assertEqual(self.run_in(self.dir, "python", "-c", CHECK), "5\n")
            self.assertEqual(worker.stop(), 0, worker.log)
        finally:
            worker.kill()

    def test_wheels(self):
        self.new_environment()
        self.run_in(
            self.repository, "python", "-m", "pip", "wheel", "-q", "--no-deps", "-w", "wheels", "./sdk/python", "./sdk/celery"
        )
        self.run_in(self.repository, "python", "-m", "pip", "install", "-q", "--find-links", "wheels", "rowlock-celery")
        self.use()

    def test_documented_commands(self):
        git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        for command in (["init"], ["add", "."], ["commit", "-m", "Packages"]):
            self.run_in(self.repository, *git, *command)
        for commands in self.run_in(ROOT, ROOT / ".ci/install-commands", "celery").split("\0")[:-1]:
            with self.subTest(commands):
                self.new_environment()
                self.run_in(self.repository, "bash", "-euc", commands)
                self.use()
