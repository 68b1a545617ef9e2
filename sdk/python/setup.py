"""Adds the manual to the wheel and the source distribution, as rowlock/manual. All other settings are in pyproject.toml."""

import shutil
import subprocess
import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

SOURCE = Path(__file__).resolve().parent
GENERATOR = SOURCE.parent.parent / "docs/offline"


def add_manual(tree: str) -> None:
    """Write the manual to the package in a tree that is being built."""
    package = Path(tree, "rowlock")
    if (SOURCE / "PKG-INFO").exists():  # an unpacked source distribution
        shutil.copytree(SOURCE / "rowlock/manual", package / "manual", dirs_exist_ok=True)
        return
    if not GENERATOR.exists():
        sys.exit(f"{GENERATOR} is missing: build the package in a complete clone of Rowlock, because it includes the manual")
    subprocess.run([sys.executable, "-B", GENERATOR, "python", package], check=True)


class BuildWithManual(build_py):
    """Builds the files of a wheel."""

    def run(self) -> None:
        """Copy the modules, and add the manual."""
        super().run()
        add_manual(self.build_lib)


class SourceWithManual(sdist):
    """Builds a source distribution, which must work without the repository."""

    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        """Copy the source files, and add the manual."""
        super().make_release_tree(base_dir, files)
        add_manual(base_dir)


setup(cmdclass={"build_py": BuildWithManual, "sdist": SourceWithManual})
