"""Runs the programs of the corpus, and stores in results.jsonl the results that the last release had.

A result is a set of facts, such as the exit code or the value of a JSON field. Each fact of the release must still hold, so an
added field or a column at the end of a table is not a difference.
"""

import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

Facts = dict[str, Any]
Results = dict[str, Facts]
"""The facts of each step of a program."""

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PROGRAMS = HERE / "programs"
RESULTS = HERE / "results.jsonl"
PORTS = itertools.cycle(range(12000 + os.getpid() % 16 * 400, 20000, 4))
TIMEOUT = 900

VARYING_TEXT = {
    "TIME": r"\b(?!2020-)\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)",  # programs use 2020 for fixed times
    "ID": r"\b0[0-9A-Z]{12}\b",
    "ADDRESS": r"127\.0\.0\.1:\d+",
}
VARYING_FIELDS = re.compile(
    r"[._](index|token|position|(session|producer|token)_id|revision|feature_level"
    r"|message|summary|description|health\.reason)$"
)
"""Fields of which only the type is a fact: they depend on timing or the version, or are prose."""


def mask(text: str) -> str:
    """Replace what differs from run to run."""
    for name, pattern in VARYING_TEXT.items():
        text = re.sub(pattern, name, text)
    return text


def flatten(value: Any, path: str, exact: bool) -> Iterator[tuple[str, Any]]:
    """Yield the facts of a JSON value. Unless they are exact, they are only its fields and their types."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from flatten(item, f"{path}.{mask(key)}", exact)
    elif isinstance(value, list):
        if exact:
            yield f"{path}.length", len(value)
        for index, item in enumerate(value):
            yield from flatten(item, f"{path}[{index if exact else ''}]", exact)
    elif exact and not VARYING_FIELDS.search(path):
        yield path, mask(value) if isinstance(value, str) else value
    elif value is not None:
        yield path, {str: "STRING", bool: "BOOLEAN"}.get(type(value), "NUMBER")


def facts(verb: str, output: str) -> Facts:
    r"""Return the facts of a step's output. See programs/harness.sh for the verbs.

    >>> facts("values", '{"id": "000000000001A", "tags": [7]}'), facts("fields", '{"tags": [7]}')
    ({'.id': 'ID', '.tags.length': 1, '.tags[0]': 7}, {'.tags[]': 'NUMBER'})
    >>> facts("columns", "ID  RUN AT\n1   now\n")
    {'column 1': 'ID', 'column 2': 'RUN AT'}
    """
    lines: list[Any] = output.splitlines()
    if verb == "exits":
        return {}
    if verb == "columns":
        header = next((line for line in lines if line.isupper()), "")
        return {f"column {n}": name for n, name in enumerate(re.split(r"  +", header.strip()), 1)}
    with contextlib.suppress(ValueError):
        return dict(flatten(json.loads(output), "", verb == "values"))
    with contextlib.suppress(ValueError):
        lines = [json.loads(line) for line in lines]
    return dict(flatten(lines, "lines", verb == "values"))


def changes(old: Results, new: Results) -> Iterator[str]:
    """Yield the facts that no longer hold.

    >>> list(changes({"get": {".a": 1, ".b": 1, ".c": 1}}, {"get": {".a": 1, ".b": True, ".d": 1}}))
    ['get: .b: 1 => true', 'get: .c: 1 => missing']
    """
    for step, known in old.items():
        if step not in new:
            yield f"{step}: did not run"
            continue
        for name, value in known.items():
            before, after = json.dumps(value), json.dumps(new[step][name]) if name in new[step] else "missing"
            if before != after:
                yield f"{step}: {name}: {before} => {after}"


@contextlib.contextmanager
def reserved_ports() -> Iterator[int]:
    """Reserve four ports and yield the first. They are below those that the kernel and the SDKs' tests choose.

    As in internal/test/process/ports.go, a UDP socket holds each port, so that the Go tests can run at the same time.
    """
    while True:
        first = next(PORTS)
        with contextlib.ExitStack() as held:
            try:
                for port in range(first, first + 4):
                    held.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", port))
                    socket.create_server(("127.0.0.1", port)).close()
            except OSError:
                continue
            yield first
            return


def execute(command: list[str], directory: Path, **variables: str) -> tuple[int, str]:
    """Run a command, kill what remains of its process group, and return its exit code and output."""
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        environment = os.environ | variables
        process = subprocess.Popen(
            command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(TIMEOUT)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        code = process.wait()
        log.seek(0)
        return code, log.read()


class Product(NamedTuple):
    """The source tree and the binary of the last release, or the current ones."""

    source: Path
    binary: Path

    def run(self, program: str) -> tuple[Results, str]:
        """Run a program in an empty directory, and return its results and its log."""
        results: Results = {}
        with tempfile.TemporaryDirectory(prefix="rowlock-", ignore_cleanup_errors=True) as directory, reserved_ports() as port:
            Path(directory, "rowlock").symlink_to(self.binary)
            path = os.pathsep.join([directory, f"{sys.prefix}/bin", os.environ["PATH"]])
            variables = {"SOURCE": str(self.source), "PORT": str(port), "PATH": path}
            code, log = execute(["bash", str(PROGRAMS / "harness.sh"), *program.split(":")], Path(directory), **variables)
            words = iter(Path(directory, "steps").read_text(errors="replace").split("\0"))
        for verb, command, status, output in zip(words, words, words, words, strict=False):
            step = command
            while step in results:
                step += " (again)"
            results[step] = {"exit": int(status)} | facts(verb, output)
        return results | {"the program": {"exit": code}}, log


def programs() -> list[str]:
    """Return the names of all programs, as FILE:NAME."""
    files = sorted(PROGRAMS.glob("*.sh"))
    return [f"{file.name}:{name}" for file in files for name in re.findall(r"(?m)^program_(\w+)\(", file.read_text())]


def load() -> dict[str, Results]:
    """Return the recorded results of each program."""
    recorded: dict[str, Results] = {}
    for program, step, known in map(json.loads, RESULTS.read_text().splitlines()):
        recorded.setdefault(program, {})[step] = known
    return recorded


def save(recorded: dict[str, Results]) -> None:
    """Write a line for each step of the programs that still exist."""
    with RESULTS.open("w") as file:
        for program in programs():
            for step, known in recorded.get(program, {}).items():
                file.write(json.dumps([program, step, known], sort_keys=True) + "\n")


def build_release() -> Product:
    """Build the binary and the TypeScript SDK of the last release, unless an earlier recording has."""
    commit = (ROOT / ".ci/released").read_text().split()[-1]
    source = Path(sys.prefix).resolve().with_name(f"released-{commit}")
    if not (binary := source / "rowlock").exists():
        shutil.rmtree(source, ignore_errors=True)
        source.mkdir()
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        build_sdk = "npm ci --ignore-scripts --no-audit --silent && npm run --silent build"
        subprocess.run(build_sdk, shell=True, cwd=source / "sdk/typescript", check=True)
        subprocess.run(["go", "build", "-buildvcs=false", "-ldflags=-s -w", "./cmd/rowlock"], cwd=source, check=True)
    return Product(source, binary)
