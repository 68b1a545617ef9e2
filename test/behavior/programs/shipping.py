"""The application of guards.sh in Python."""
# ruff: noqa: ANN001, D103, T201

import sys
from datetime import date
from decimal import Decimal

from rowlock import RowlockError, default_client, steps, task


@task(queue="labels", kind="label")
def label(order) -> str:  # type: ignore[no-untyped-def]  # the argument keeps its types without an annotation
    price = steps.run("price", lambda: {7: Decimal("1.50")})
    steps.sleep("replay", 0.01)
    return repr((order, price))


def retried(task_id: str, **override: bool) -> bool:
    try:
        default_client().retry(task_id, **override)
    except RowlockError:
        return False
    return True


if __name__ == "__main__":
    completed, orphan = sys.argv[1:]
    print(retried(completed), retried(completed, unfinished_only=False))
    print(retried(orphan), retried(orphan, keep_dependencies=False))
    print(label.enqueue((date(2020, 1, 1), {3}, b"\xff")).result(120))
