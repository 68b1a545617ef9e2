"""Extracts released SDKs from the repository's history."""

import subprocess
import tempfile
from pathlib import Path

from tests.server import ROOT

FIRST = "0.2.0"
"""The first release that had this SDK."""

_RELEASES = [line.split() for line in (ROOT / ".ci" / "released").read_text().splitlines()]
COMMITS = dict(_RELEASES[[version for version, _ in _RELEASES].index(FIRST) :])
"""The commit of each version of this SDK, oldest first."""


def checkout(test, version=FIRST) -> Path:
    """Return a temporary directory with a released sdk/python."""
    directory = tempfile.TemporaryDirectory()
    test.addCleanup(directory.cleanup)
    archive = subprocess.check_output(["git", "archive", f"{COMMITS[version]}:sdk/python"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", directory.name], input=archive, check=True)
    return Path(directory.name)
