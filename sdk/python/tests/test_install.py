"""Installs the SDK from a wheel and as documented, and uses it outside the checkout. Dependencies come from this environment."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from tests.server import ROOT, Server

PACKAGE = Path(__file__).parents[1]
# pip inverts the second variable: "0" disables build isolation, which would download setuptools.
OFFLINE = {"PIP_NO_INDEX": "1", "PIP_NO_BUILD_ISOLATION": "0"}

PYTEST_FILE = """
from models import Order, bill

def test_passes(rowlock_tasks):
    assert bill.enqueue({"id": 7, "due": "2030-01-31", "items": []}).result().order == 7

def test_is_isolated(rowlock_tasks):
    rowlock_tasks.assert_nothing_enqueued()
"""


class Install(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name).resolve()
        self.python = self.dir / "venv/bin/python"
        self.environment = {k: v for k, v in os.environ.items() if k != "PYTHONPATH" and not k.startswith("GIT_")}
        self.environment |= OFFLINE | {"PATH": f"{self.python.parent}{os.pathsep}{os.environ['PATH']}"}
        self.run_in(self.dir, sys.executable, "-m", "venv", "--without-pip", "--system-site-packages", "venv")
        # A copy of what git would commit, so that uncommitted changes are tested and ignored files are not.
        self.repository = self.dir / "repository"
        sources = ("sdk/python", "sdk/celery/README.md", "docs", "LICENSE")
        for name in self.run_in(ROOT, "git", "ls-files", "-zco", "--exclude-standard", *sources).split("\0")[:-1]:
            if (ROOT / name).exists():
                (self.repository / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.repository / name, follow_symlinks=False)

    def run_in(self, directory, *command):
        done = subprocess.run(command, cwd=directory, env=self.environment, capture_output=True, text=True, timeout=240)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def pip_install(self, *arguments):
        self.run_in(self.dir, self.python, "-m", "pip", "install", "-q", "--no-compile", *arguments)

    def use(self):
        shutil.rmtree(self.repository)
        server = Server()
        self.addCleanup(server.remove)
        self.environment["ROWLOCK_URL"] = server.address
        for script in ("examples/models.py", "tests/installed.py"):
            shutil.copy(PACKAGE / script, self.dir)
        modules = sorted(str(p.relative_to(PACKAGE / "rowlock")) for p in (PACKAGE / "rowlock").rglob("*.py"))
        self.run_in(self.dir, self.python, "installed.py", *modules)

    def check_manual(self):
        """Find the index as the line for AGENTS.md says, and compare the installed manual with that of the checkout."""
        [command] = re.findall(r"(?m)^Before you use Rowlock, .*`(python .*)`$", (ROOT / "docs/guides/install.md").read_text())
        index = Path(self.run_in(self.dir, "sh", "-c", command).strip())
        self.assertTrue(index.is_relative_to(self.dir / "venv") and index.is_file(), index)
        self.run_in(ROOT, sys.executable, "-B", "docs/offline", "python", self.dir)
        self.run_in(self.dir, "diff", "-r", "manual", index.parent)

    def test_wheel_and_pytest_plugin(self):
        stale = self.repository / "sdk/python/build/lib/rowlock/manual/removed.md"
        stale.parent.mkdir(parents=True)
        stale.write_text("A page of an earlier build.")
        self.run_in(self.dir, self.python, "-m", "pip", "wheel", "-q", "--no-deps", self.repository / "sdk/python")
        self.pip_install(*self.dir.glob("rowlock-*.whl"))
        self.check_manual()
        self.use()
        (self.dir / "test_app.py").write_text(PYTEST_FILE)
        self.assertIn("2 passed", self.run_in(self.dir, self.python, "-m", "pytest", "test_app.py"))

    def test_source_distribution_works_without_the_repository(self):
        build = "import sys, setuptools.build_meta as backend; backend.build_sdist(sys.argv[1])"
        self.run_in(self.repository / "sdk/python", self.python, "-c", build, self.dir)
        shutil.rmtree(self.repository)
        self.pip_install(*self.dir.glob("rowlock-*.tar.gz"))
        self.check_manual()

    def test_build_fails_without_the_manual(self):
        shutil.rmtree(self.repository / "docs")
        with self.assertRaisesRegex(AssertionError, "build the package in a complete clone"):
            self.pip_install(self.repository / "sdk/python")

    def test_documented_commands_upgrade_the_released_sdk(self):
        self.commit()
        released = (ROOT / ".ci/released").read_text().split()[-1]
        old = self.dir / "released"
        old.mkdir()
        self.run_in(ROOT, "sh", "-c", 'git archive "$1:sdk/python" | tar -x -C "$2"', "sh", released, old)
        self.run_in(old, self.python, "-m", "pip", "wheel", "-q", "--no-deps", ".")
        version = (ROOT / "cmd/rowlock/VERSION").read_text().strip()
        for commands in self.run_in(ROOT, ROOT / ".ci/install-commands", "python").split("\0")[:-1]:
            with self.subTest(commands):
                self.pip_install("--force-reinstall", "--no-deps", *old.glob("rowlock-*.whl"))
                self.assertNotEqual(self.installed_version(), version)
                self.run_in(self.repository, "bash", "-euc", commands)
                self.assertEqual(self.installed_version(), version)
                self.check_manual()
        self.use()

    def commit(self):
        git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        for command in (["init"], ["add", "."], ["commit", "-m", "SDK"]):
            self.run_in(self.repository, *git, *command)

    def installed_version(self):
        return self.run_in(self.dir, self.python, "-c", "import rowlock; print(rowlock.__version__)").strip()
