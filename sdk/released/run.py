"""Runs the test suites of the released SDKs against the current SDKs. See README.md."""

import argparse
import filecmp
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TESTS = {"python": "tests", "typescript": "test"}
"""The directory of each SDK's tests."""
PARALLEL = 4
TIMEOUT = 900


@dataclass(frozen=True)
class Job:
    """A command that must succeed."""

    name: str
    directory: Path
    command: list[str]

    def run(self) -> bool:
        """Run the command and report whether it succeeded. Its output is printed only if it failed."""
        start = time.monotonic()
        environment = os.environ | {"PATH": f"{Path(self.command[0]).parent}{os.pathsep}{os.environ['PATH']}"}
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            try:
                done = subprocess.run(self.command, cwd=self.directory, env=environment, stdout=log, stderr=log, timeout=TIMEOUT)
                passed = done.returncode == 0
            except subprocess.TimeoutExpired:
                passed = False
            log.seek(0)
            text = f"{self.name}: {time.monotonic() - start:.0f} s" if passed else f"== FAILED: {self.name}\n{log.read()}"
        sys.stdout.write(text + "\n")
        sys.stdout.flush()
        return passed


def git(*arguments: str) -> bytes:
    """Run git in the repository and return its output."""
    return subprocess.check_output(["git", *arguments], cwd=ROOT)


def assemble(commit: str, tree: Path) -> None:
    """Create a view of the checkout in which the SDKs' tests, examples and scenarios are those of a commit."""
    released = ["sdk/conformance", *(f"sdk/{sdk}/{name}" for sdk, tests in TESTS.items() for name in (tests, "examples"))]
    tree.mkdir()
    subprocess.run(["tar", "-x", "-C", tree], input=git("archive", commit, *released), check=True)
    # The tests of the Python package need files, not links.
    shutil.copytree(
        ROOT / "sdk/python", tree / "sdk/python", ignore=shutil.ignore_patterns("tests", "examples"), dirs_exist_ok=True
    )
    for directory in ("", "sdk/typescript"):
        for entry in (ROOT / directory).iterdir():
            if entry.name != "build" and not (link := tree / directory / entry.name).exists():
                link.symlink_to(entry)


def inputs(file: Path, tests: Path) -> set[Path]:
    """Return a test file and the support files that it refers to by an import or a path, directly or not."""
    candidates = {entry: entry.name.split(".")[0] for entry in tests.iterdir() if not re.match(r"test_|__|.*\.test\.", entry.name)}
    candidates |= {tests.parent / "examples": "examples", tests.parents[1] / "conformance/scenarios.json": "scenarios"}
    found, pending = {file}, [file]
    while pending:
        text = "".join(f.read_text(errors="replace") for f in files_in(pending.pop()))
        for entry, stem in candidates.items():
            if entry not in found and re.search(rf"""(tests\.|tests import .*\b|["'/]){re.escape(stem)}\b""", text):
                found.add(entry)
                pending.append(entry)
    return {f for entry in found for f in files_in(entry)}


def files_in(path: Path) -> list[Path]:
    """Return the files in a directory, or the file itself."""
    return [f for f in path.rglob("*") if f.is_file()] if path.is_dir() else [path]


def changed_tests(tree: Path, sdk: str) -> list[Path]:
    """Return the released test files that the current suite does not run in the same form."""
    tests = tree / "sdk" / sdk / TESTS[sdk]
    files = [file for pattern in ("test_*.py", "conformance.py", "*.test.ts") for file in sorted(tests.glob(pattern))]

    def is_current(file: Path) -> bool:
        return (current := ROOT / file.relative_to(tree)).exists() and filecmp.cmp(file, current, shallow=False)

    return [file for file in files if not all(map(is_current, inputs(file, tests)))]


def entries(listing: str, tree: Path, version: str) -> Iterator[tuple[Path, str]]:
    """Yield the file and the remaining text of each line that a list has for a version."""
    for line in Path(__file__).with_name(listing).read_text().splitlines():
        if line.startswith(f"{version} "):
            _, path, text = line.split(" ", 2)
            yield tree / "sdk" / path, text


def adapt(tree: Path, version: str) -> None:
    """Apply replacements.txt and exclusions.txt to the tests of a version."""
    for file, replacement in entries("replacements.txt", tree, version):
        old, new = replacement.split(" => ")
        if old not in (text := file.read_text()):
            sys.exit(f"replacements.txt: {file.name} of {version} does not contain {old!r}")
        file.write_text(text.replace(old, new))
    for file, test in entries("exclusions.txt", tree, version):
        name = re.escape(test)
        if file.suffix == ".py":
            pattern, skip = rf"^( *)(?=(def|class) {name}\()", r'\1@__import__("unittest").skip("excluded")\n\1'
        elif file.name.endswith("-scenarios.ts"):
            pattern, skip = rf'(?s:^  "{name}": \{{$.*?^  \}},$)', ""
        else:
            pattern, skip = rf"""\bit(?=\(["'`]{name}["'`])""", "it.skip"
        text, count = re.subn(pattern, skip, file.read_text(), flags=re.MULTILINE)
        if count != 1:
            sys.exit(f"exclusions.txt: {file.name} of {version} has {count} tests named {test!r}, want 1")
        file.write_text(text)


def jobs(version: str, tree: Path, tools: Path) -> Iterator[tuple[int, Job]]:
    """Yield the jobs of a release, each with the size of its file."""
    changed = {sdk: changed_tests(tree, sdk) for sdk in TESTS}
    adapt(tree, version)
    for file in changed["python"]:
        # Only the newest environment has django.tasks, and only the oldest has msgspec and PostgreSQL.
        python = tools / ("python-newest" if file.name == "test_django.py" else "python") / "bin/python"
        command = [str(python), "-m", "unittest", f"tests.{file.stem}"]
        yield file.stat().st_size, Job(f"{version} python {file.name}", tree / "sdk/python", command)
    sdk, node = tree / "sdk/typescript", shutil.which("node") or "node"
    # Compiling also checks that the released tests and examples satisfy the current types.
    if not Job(f"{version} typescript types", sdk, [node, "node_modules/typescript/bin/tsc", "-p", "tsconfig.test.json"]).run():
        sys.exit(1)
    for file in changed["typescript"]:
        command = [node, "--test", "--test-force-exit", "--test-reporter=spec", f"build/test/{file.stem}.js"]
        yield file.stat().st_size, Job(f"{version} typescript {file.name}", sdk, command)


def main() -> int:
    """Run the suites of all releases that had SDKs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tools", type=Path, help="the directory in which .ci/sdk-setup installed Python")
    parser.add_argument("-k", default="", help="run only the jobs whose names match this regular expression")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="rowlock-released-") as scratch, ThreadPoolExecutor(PARALLEL) as threads:
        found: list[tuple[int, Job]] = []
        for version, commit in map(str.split, (ROOT / ".ci/released").read_text().splitlines()):
            if git("ls-tree", commit, "sdk"):
                assemble(commit, tree := Path(scratch, version))
                found += jobs(version, tree, arguments.tools)
        selected = [job for _, job in sorted(found, key=lambda pair: -pair[0]) if re.search(arguments.k, job.name)]
        return 0 if all(list(threads.map(Job.run, selected))) else 1


if __name__ == "__main__":
    sys.exit(main())
