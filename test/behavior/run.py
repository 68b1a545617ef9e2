"""Checks that the current code behaves as the last release in .ci/released did. See "Compatibility" in CONTRIBUTING.md."""
# ruff: noqa: T201

import argparse
import os
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import corpus
from differences import Difference, problems, read_entries

PARALLEL = 6


def check(current: corpus.Product, selection: str) -> list[str]:
    """Run the selected programs, and return those whose differences are not exactly the listed ones."""
    recorded = corpus.load()
    entries = read_entries()

    def passes(program: str) -> bool:
        start = time.monotonic()
        results, log = current.run(program)
        known = recorded.get(program, {})
        texts = [*corpus.changes(known, results), *(f"{step}: not recorded" for step in results if step not in known)]
        wrong = problems([Difference(program, text) for text in texts], [entry for entry in entries if entry.program == program])
        lines = [f"== {program}", log, *wrong] if wrong else []
        lines.append(f"{'FAIL' if wrong else 'ok'} {program}: {time.monotonic() - start:.0f} s\n")
        print("\n".join(lines), end="", flush=True)
        return not wrong

    names = {*corpus.programs(), *recorded, *(entry.program for entry in entries)}
    selected = sorted((name for name in names if re.search(selection, name)), reverse=True)
    with ThreadPoolExecutor(PARALLEL) as threads:
        return [program for program, ok in zip(selected, threads.map(passes, selected), strict=True) if not ok]


def record(release: corpus.Product, selection: str) -> list[str]:
    """Record the selected programs and return what failed. Each runs twice, and must have the same results."""
    selected = [program for program in corpus.programs() if re.search(selection, program)]
    with ThreadPoolExecutor(PARALLEL) as threads:
        runs = list(threads.map(release.run, selected * 2))

    recorded = corpus.load()
    failed = []
    for program, (first, log), (second, _) in zip(selected, runs, runs[len(selected) :], strict=False):
        recorded[program] = first
        failed += [f"{program} varies: {text}" for text in list(corpus.changes(first, second)) or corpus.changes(second, first)]
        if first["the program"]["exit"]:
            failed.append(f"{program}\n{log}")
    corpus.save(recorded)
    return failed


def main() -> int:
    """Check the current code, or record the last release."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-k", default="", help="a regular expression that selects programs, such as 'cli.sh' or ':python'")
    parser.add_argument("--record", action="store_true", help="build the last release and record the selected programs")
    arguments = parser.parse_args()
    if not any(re.search(arguments.k, program) for program in corpus.programs()):
        parser.error(f"no program matches {arguments.k!r}")

    current = corpus.Product(corpus.ROOT, Path(os.environ.get("ROWLOCK_BINARY") or corpus.ROOT / "bin/rowlock").resolve())
    for name in [name for name in os.environ if re.match("ROWLOCK_|PYTHON|OTEL_", name)]:
        del os.environ[name]
    os.environ["PYTHONNOUSERSITE"] = "1"
    failed = record(corpus.build_release(), arguments.k) if arguments.record else check(current, arguments.k)
    for line in failed:
        print(f"== FAILED: {line}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
