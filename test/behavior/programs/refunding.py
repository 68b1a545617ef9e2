"""The application of holds.sh in Python. As a program, it runs the command that its argument names."""
# ruff: noqa: D103, T201

import json
import sys
from pathlib import Path

from rowlock import Client, Snooze, steps, task


def pay() -> str:
    raise ConnectionError("the bank is down")


@task(queue="refunds", kind="refund")
def refund() -> dict[str, object]:
    if not Path("limited").exists():
        Path("limited").mkdir()
        raise Snooze(3600, hold_key=True, reason="429")
    return {"patched": steps.patched("review"), "paid": steps.run("pay", pay, max_attempts=2, backoff=["1h"])}


def main(client: Client, command: str) -> None:
    if command == "hold":
        client.queues.hold("refunds", fair_key="acme", duration="1h", reason="incident")
        client.queues.set_key_limits("refunds", "acme", max_running=2)
    elif command == "lift":
        print(json.dumps(client.queues.lift("refunds", fair_key="acme")))
    else:
        client.complete_step(client.get(queue="refunds", unique="r1").id, "pay", "by hand")


if __name__ == "__main__":
    main(Client(), sys.argv[1])
