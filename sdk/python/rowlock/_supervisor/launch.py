"""Starts the processes that run handlers."""

from __future__ import annotations

import json
import os
import stat
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from rowlock import _hooks, _kinds, _threads, errors

_VARIABLE = "_ROWLOCK_SUPERVISOR"  # its process ID, followed by the descriptors that it has passed
_SUBPROCESS = "_ROWLOCK_SUBPROCESS"  # set in an independent worker, to the hooks that it must have

RERUN_ADVICE = (
    "Move the set-up to a module that the worker imports, or pass '--rerun-launcher true' to run the script in each process. "
    "If handlers do not need the set-up, pass '--rerun-launcher false'"
)


def child_command(rerun_launcher: bool, setup: str) -> list[str]:
    """Return the command line of a supervised process: that of this process, or one that runs `setup` and the worker command."""
    if rerun_launcher:
        return own_command()
    patch = "import gevent.monkey; gevent.monkey.patch_all(); " if _threads.are_greenlets() else ""
    return plain_command(f"sys.argv = {list(map(str, sys.argv))!a}; {patch}{setup}; from rowlock.__main__ import main; main()")


def own_command() -> list[str]:
    """Return the command line of this process. The script's path is absolute, because it may have changed the directory."""
    command = [sys.executable, *sys.orig_argv[1:]]
    main = sys.modules["__main__"]
    if getattr(main, "__spec__", None) is None and sys.argv[0] in command[1:]:
        command[command.index(sys.argv[0], 1)] = getattr(main, "__file__", sys.argv[0])
    return command


def hooks() -> Counter[str]:
    """Count this process's hooks by name. A script that is also imported as a module registers them twice, which counts once."""
    in_script = Counter[str]()
    elsewhere = Counter[str]()
    for hook in (*_hooks.before.all, *_hooks.after.all, *_hooks.around.all):
        (in_script if getattr(hook, "__module__", "") == "__main__" else elsewhere)[_kinds.path_of(hook)] += 1
    return in_script | elsewhere


def require_hooks(of_script: Counter[str], of_child: Counter[str]) -> None:
    """Raise an error if handlers would run without a hook that the start script has registered."""
    if missing := ", ".join(of_script - of_child):
        raise errors.InvalidError(f"the start script registered hooks that the worker's processes lack: {missing}. {RERUN_ADVICE}")


def plain_command(statement: str) -> list[str]:
    """Return a command line that runs a statement with this interpreter's flags and module path."""
    # multiprocessing uses the same function, which omits -u.
    flags = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]  # noqa: SLF001
    flags += ["-u"] if getattr(sys.__stdout__, "write_through", False) else []
    path = [p for p in sys.path if isinstance(p, str)]
    return [sys.executable, *flags, "-c", f"import sys; sys.path[:] = {path!a}; {statement}"]


def environment() -> dict[str, str]:
    """Return the environment in which a new interpreter runs the same `sitecustomize`.

    OpenTelemetry's removes itself from PYTHONPATH, because it is not meant for the application's own subprocesses.
    """
    variables = dict(os.environ)
    listed = [p for p in variables.get("PYTHONPATH", "").split(os.pathsep) if p]
    directory = os.path.dirname(getattr(sys.modules.get("sitecustomize"), "__file__", None) or "")
    library = os.path.dirname(os.__file__)
    precedes_library = library in sys.path and directory in sys.path[: sys.path.index(library)]
    if directory and precedes_library and directory not in listed:
        variables["PYTHONPATH"] = os.pathsep.join([directory, *listed])
    return variables


def start_subprocess(command: Sequence[str], required: Counter[str]) -> subprocess.Popen[bytes]:
    """Start an independent worker, in which `passed_hooks` returns `required`."""
    return subprocess.Popen(command, env=environment() | {_SUBPROCESS: json.dumps(required)})


def passed_hooks() -> Counter[str] | None:
    """Return the required hooks if `start_subprocess` started this process. Only the first call finds them."""
    return Counter(json.loads(text)) if (text := os.environ.pop(_SUBPROCESS, "")) else None


def start(command: Sequence[str], fds: Sequence[int]) -> subprocess.Popen[bytes]:
    """Start a process in which `passed_descriptors` returns `fds`.

    It leads a new session, so signals from the terminal do not reach it and its descendants can be killed with it.
    """
    variables = environment() | {_VARIABLE: " ".join(map(str, (os.getpid(), *fds)))}
    return subprocess.Popen(command, env=variables, pass_fds=fds, start_new_session=True)


def passed_descriptors() -> list[int]:
    """Return the descriptors if `start` started this process, and otherwise none. Only the first call finds them."""
    parent, *fds = map(int, os.environ.pop(_VARIABLE, "0").split())
    if parent == os.getppid():
        return fds
    # A launcher's own subprocesses inherit the variable, but do not lead its session. A leader with the descriptors has lost its
    # supervisor while starting. It must find the channel closed, instead of becoming a worker that nobody stops.
    with suppress(OSError):
        if fds and os.getsid(0) == os.getpid() and stat.S_ISSOCK(os.fstat(fds[0]).st_mode):
            return fds
    return []
