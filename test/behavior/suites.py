"""Runs the tests of the released SDKs against the current SDKs and server.

A test is omitted if the current suite or a later release has it in the same form. In Python and TypeScript, that is the same file
and support files, apart from added definitions. In Go, it is the same function, apart from comments and failure messages; the
functions that it calls are not compared.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from jobs import ROOT, Difference, Entry, Job, execute, extract

TEST_FILES = ("sdk/python/tests/test_*.py", "sdk/python/tests/conformance.py", "sdk/typescript/test/*.test.ts")
RELEASED = ("sdk/conformance", "sdk/python/tests", "sdk/python/examples", "sdk/typescript/test", "sdk/typescript/examples")
PAGES = ("docs/guides", "sdk/python/README.md")
"""Released tests run the examples of these pages, which users have copied."""
GO_SDK = ("client", "worker")
DEFINITION = re.compile(r"\n\n+(?=\S| *(?:@|def |async def |it\())|\n(?=    \{\n)")
"""Precedes a top-level statement, a method, a test, or a scenario of scenarios.json."""


def assemble(version: str, tree: Path) -> None:
    """Create a view of the checkout in which the SDKs' tests, examples, guides and scenarios are those of a release."""
    extract(version, tree, *RELEASED, *GO_SDK)
    # The tests of the Python package need files, not links.
    shutil.copytree(
        ROOT / "sdk/python", tree / "sdk/python", ignore=shutil.ignore_patterns("tests", "examples"), dirs_exist_ok=True
    )
    extract(version, tree, *PAGES)
    (tree / "sdk/typescript").mkdir(exist_ok=True)
    # Of the Go SDK, only the tests are the release's. Tests of private code are omitted.
    public = set(go_files(tree))
    for directory in GO_SDK:
        for file in set(files_in(tree / directory)) - public:
            file.unlink()
        shutil.copytree(ROOT / directory, tree / directory, ignore=shutil.ignore_patterns("*_test.go"), dirs_exist_ok=True)
    for directory in ("", "sdk/typescript"):
        for entry in (ROOT / directory).iterdir():
            link = tree / directory / entry.name
            if not link.exists() and f"{directory}/{entry.name}" not in (*RELEASED, "sdk/typescript/build"):
                link.symlink_to(entry)


def inputs(file: Path, tests: Path) -> set[Path]:
    """Return a test file and the support files that it refers to by an import or a path, directly or not."""
    support = {*tests.iterdir(), *tests.glob("programs/*")} - {tests / "programs"}
    candidates = {entry: entry.name.split(".")[0] for entry in support if not re.match(r"test_|__|.*\.test\.", entry.name)}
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


def go_files(tree: Path) -> list[Path]:
    """Return the test files that use the Go SDK from outside its packages."""
    files = [file for directory in GO_SDK for file in sorted((tree / directory).rglob("*_test.go"))]
    return [file for file in files if re.search(r"(?m)^package \w+_test$", file.read_text())]


def tests(tree: Path) -> Iterator[tuple[str, str, set[str]]]:
    """Yield the subject, the name and the definitions of each test file or Go test."""
    for file in (file for pattern in TEST_FILES for file in sorted(tree.glob(pattern))):
        subject = str(file.relative_to(tree))
        texts = [f.read_text(errors="replace").strip() for f in inputs(file, file.parent)]
        yield subject, file.stem, {definition for text in texts for definition in DEFINITION.split(text)}
    for file in go_files(tree):
        subject = str(file.parent.relative_to(tree))
        for name, body in re.findall(r"(?ms)^func ((?!TestMain\b)(?:Test|Example|Fuzz)\w*)(\([^\n]*\}$|.*?^\}$)", file.read_text()):
            code, _, output = body.partition("// Output:")
            code = re.sub(r'\s// .*|\bt\.(Error|Fatal|Log|Skip)f?\("(\\.|[^"\\])*"', "", code)
            yield subject, name, {" ".join(code.split()) + output}


def adapt(tree: Path, entry: Entry) -> None:
    """Apply an `edit` or `skip` entry to the files that it names."""
    name = re.escape(entry.text)
    if entry.verb == "edit":
        old, new = entry.text.split(" => ")
        pattern, new = re.escape(old), new.replace("\\", r"\\")
    elif entry.subject.endswith(".go"):
        pattern, new = rf"^func {name}\(.*", r"\g<0> t.SkipNow();"
    elif entry.subject.endswith(".py"):
        pattern, new = rf"^( *)(?=(def|class) {name}\()", r'\1@__import__("unittest").skip("listed")\n\1'
    elif entry.subject.endswith("-scenarios.ts"):
        pattern, new = rf'(?s:^  "{name}": \{{$.*?^  \}},$)', ""
    else:
        pattern, new = rf"""\bit(?=\(["'`]{name}["'`])""", "it.skip"
    # A path through a link would lead to the checkout.
    files = [f for f in tree.glob(entry.subject) if f == f.resolve() and re.search(pattern, f.read_text(), re.MULTILINE)]
    if not files:
        sys.exit(f"stale entry: {' '.join(entry)}")
    for file in files:
        file.write_text(re.sub(pattern, new, file.read_text(), flags=re.MULTILINE))


def job(version: str, tree: Path, subject: str, names: list[str]) -> Job:
    """Return the job that runs tests. Its differences are the names of those that fail."""
    # Only the newest environment has django.tasks, and only the oldest has msgspec and PostgreSQL.
    python = Path(sys.prefix).with_name("python-newest" if names == ["test_django"] else "python") / "bin"
    if subject.endswith(".py"):
        directory, command = tree / "sdk/python", ["python", "-m", "unittest", f"tests.{names[0]}"]
        failure, summary = r"^(?:FAIL|ERROR): (\w+) \(", r"^FAILED \("
    elif subject.endswith(".ts"):
        directory = tree / "sdk/typescript"
        command = ["node", "--test", "--test-force-exit", "--test-reporter=tap", f"build/test/{names[0]}.js"]
        failure, summary = r"^ *not ok \d+ - (.*)\n(?:(?! *failureType).*\n)* *failureType: '(?!subtestsFailed)", r"^# fail "
    else:
        directory = ROOT
        command = ["go", "test", f"-overlay={tree}.json", "-short", "-count=1", "-vet=off", "-ldflags=-s -w", "-parallel=4"]
        command += ["-timeout=5m", f"-run=^({'|'.join(names)})$", f"./{subject}"]
        failure, summary = r"^--- FAIL: (\S+)", r"^FAIL\n(.*\n)*FAIL\t"

    def run() -> tuple[list[Difference], str]:
        code, log = execute(command, directory, PATH=f"{python}{os.pathsep}{os.environ['PATH']}")
        failed = sorted(set(re.findall(failure, log, re.MULTILINE))) if code else []
        if code and not (failed and re.search(summary, log, re.MULTILINE)):
            failed.append("(the tests did not run to their end)")
        return [Difference(version, subject, name) for name in failed], log

    return Job([version], subject, run)


def write_overlay(tree: Path) -> None:
    """Write the file with which `go test` sees a release's tests in place of the current ones."""
    hidden = {str(f): "" for directory in GO_SDK for f in (ROOT / directory).rglob("*_test.go") if f.name != "export_test.go"}
    added = {str(ROOT / file.relative_to(tree)): str(file) for file in go_files(tree)}
    Path(f"{tree}.json").write_text(json.dumps({"Replace": hidden | added}))


def jobs(scratch: Path, versions: list[str], entries: list[Entry], selection: str) -> Iterator[Job]:
    """Yield the selected jobs of the versions, which are in the order of their release."""
    seen = list(tests(ROOT))
    for version in reversed(versions):
        assemble(version, tree := scratch / version)
        names: dict[str, list[str]] = {}
        for subject, name, definitions in tests(tree):
            covered = any(subject == other and definitions <= theirs for other, _, theirs in seen)
            if not covered and re.search(selection, f"{version} {subject}"):
                names.setdefault(subject, []).append(name)
            seen.append((subject, name, definitions))
        for entry in entries:
            if entry.version == version and entry.verb != "differs":
                adapt(tree, entry)
        write_overlay(tree)
        if any(subject.endswith(".ts") for subject in names):
            # Compiling also checks that the released tests and examples satisfy the current types.
            subprocess.run(["node_modules/.bin/tsc", "-p", "tsconfig.test.json"], cwd=tree / "sdk/typescript", check=True)
        yield from (job(version, tree, subject, each) for subject, each in names.items())
