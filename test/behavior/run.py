"""Checks that the current code behaves as the releases in .ci/released did. See "Compatibility" in CONTRIBUTING.md."""
# ruff: noqa: T201

import argparse
import os
import re
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import corpus
import suites
from jobs import PARALLEL, RELEASES, ROOT, Job, problems, read_entries

SUITES = {"all": list(RELEASES), "none": []}
"""The versions whose SDK tests run, for each value of --suites."""


def check(scratch: Path, selection: str, versions: list[str]) -> list[str]:
    """Run the selected programs and the selected SDK tests of the versions, and return what failed."""
    programs = corpus.programs()
    entries = [entry for entry in read_entries() if entry.version in versions or entry.subject in programs]
    expected = [entry for entry in entries if entry.verb == "differs" and re.search(selection, f"{entry.version} {entry.subject}")]
    jobs: list[Job] = [*suites.jobs(scratch, versions, entries, selection), *corpus.jobs(selection)]
    if not jobs:
        return [f"no job matches {selection!r}"]
    with ThreadPoolExecutor(PARALLEL) as threads:
        passed = list(threads.map(lambda job: job.check(expected), jobs))
    failed = [job for job, ok in zip(jobs, passed, strict=True) if not ok]
    return [*map(str, failed), *problems([], [entry for entry in expected if not any(job.covers(entry) for job in jobs)])]


def main() -> int:
    """Check the current code, or record the releases."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-k", default="", help="a regular expression that selects jobs, such as '0.3.0 worker' or 'cli.sh'")
    parser.add_argument("--suites", choices=SUITES, default="all", help="the releases whose SDK tests run besides the programs")
    parser.add_argument("--record", action="store_true", help="build the releases and record the results of the selected programs")
    arguments = parser.parse_args()
    binary = Path(os.environ.get("ROWLOCK_BINARY") or ROOT / "bin/rowlock").resolve()
    for name in [name for name in os.environ if re.match("ROWLOCK_(?!TEST_STRICT)|PYTHON|OTEL_", name)]:
        del os.environ[name]
    os.environ.update(ROWLOCK_BINARY=str(binary), PIP_DISABLE_PIP_VERSION_CHECK="1", PYTHONNOUSERSITE="1")
    with tempfile.TemporaryDirectory(prefix="rowlock-") as directory:
        scratch, versions = Path(directory).resolve(), SUITES[arguments.suites]
        failed = corpus.record(arguments.k) if arguments.record else check(scratch, arguments.k, versions)
    for line in failed:
        print(f"== FAILED: {line}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
