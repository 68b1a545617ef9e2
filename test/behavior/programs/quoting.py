"""The handler of races.sh in Python. As a program, it prints the checkpoint of the task that its argument names."""
# ruff: noqa: D103, T201

import os
import sys
import tempfile

from rowlock import Client, steps, task


def near() -> int:
    os.close(tempfile.mkstemp(prefix="near.", dir=".")[0])
    return 12


@task(queue="quotes", kind="quote")
def quote() -> dict[str, str]:
    winner = steps.first("carrier", [steps.candidate("near", near), steps.timer("limit", 3600)])
    steps.checkpoint("status", "").save("quoted")
    steps.wait("go")
    return {"winner": winner.name}


if __name__ == "__main__":
    print(Client().wait_for_checkpoint(sys.argv[1], "status").value.decode())
