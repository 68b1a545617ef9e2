"""Finds the server's binary, and runs `rowlock dev` for no longer than this process lives."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import metadata

from rowlock.errors import RowlockError

START_TIMEOUT = 60.0

# A process that is killed runs no cleanup, so a shell owns the server and its data. It removes both when it reads a line or the
# end of its input, a pipe from this process. Only the server keeps the output open, so the output ends when it exits.
_KEEPER = """
data=$(mktemp -d "${TMPDIR:-/tmp}/rowlock-test-XXXXXX") || exit
"$@" --data-dir "$data" &
server=$!
exec 3<&0 >/dev/null 2>&1
{ read -r line <&3; kill -9 $server; } &
wait $server
kill $!
rm -rf "$data"
"""


def find_binary() -> str:
    """Return ROWLOCK_BINARY, or else the binary of the package rowlock-server, or else the one on the PATH."""
    if os.name != "posix":
        raise RowlockError("the Rowlock server does not run on Windows: run the tests in WSL")
    if named := os.environ.get("ROWLOCK_BINARY"):
        if path := shutil.which(named):
            return path
        raise RowlockError(f"ROWLOCK_BINARY is {named!r}, which is not an executable file")
    with suppress(metadata.PackageNotFoundError):  # the scripts of an environment that is not activated are not on the PATH
        for file in metadata.files("rowlock-server") or ():
            if file.name == "rowlock" and (path := shutil.which(str(file.locate()))):
                return path
    if path := shutil.which("rowlock"):
        return path
    advice = "install the package rowlock-server as the SDK's README describes, put rowlock on the PATH, or set ROWLOCK_BINARY"
    raise RowlockError(f"the Rowlock server is not installed: {advice}")


@contextmanager
def running(flags: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Run a server with free ports and temporary data, and yield its gRPC and HTTP addresses."""
    command = [
        find_binary(),
        "dev",
        "--log-format=json",
        *(f"--{name}-addr=127.0.0.1:0" for name in ("api", "http", "raft")),
        *flags,
    ]
    keeper = subprocess.Popen(
        ["/bin/sh", "-c", _KEEPER, "sh", *command],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env={"PATH": os.environ.get("PATH", "") + os.pathsep + os.defpath, "TMPDIR": os.environ.get("TMPDIR", "")},
        start_new_session=True,  # Ctrl-C, as in a debugger, is not meant for the server
    )
    stdin = keeper.stdin
    log = keeper.stdout
    assert stdin is not None
    assert log is not None
    os.register_at_fork(after_in_child=stdin.close)  # a forked process must not keep the server alive

    def stop() -> None:
        with suppress(BrokenPipeError):  # the server has exited
            os.write(stdin.fileno(), b"\n")  # closing is not enough, because a fork from C runs no hook

    with keeper:
        timer = threading.Timer(START_TIMEOUT, stop)
        try:
            timer.start()
            with log:  # the server outlives its log's reader
                addresses = _await_ready(log)
            timer.cancel()
            yield addresses
        finally:
            timer.cancel()
            stop()


def _await_ready(log: Iterable[bytes]) -> tuple[str, str]:
    lines = []
    for line in log:
        if b'"msg":"ready"' in line:
            ready = json.loads(line)
            return ready["api"], ready["http"]
        lines.append(line.decode(errors="replace"))
    raise RowlockError("the Rowlock server did not become ready:\n" + "".join(lines[-20:]))
