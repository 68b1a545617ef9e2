"""An export that continues where it stopped after a deploy or a crash. Run `python -m rowlock worker export`, then this file."""

import time

from rowlock import steps, task

TABLE = range(1, 401)


def read(after: int) -> list[int]:
    return [row for row in TABLE if row > after][:10]


def write(rows: list[int]) -> None:
    print(f"write up to {rows[-1]}", flush=True)
    time.sleep(0.03)


@task(queue="exports")
def export() -> int:
    cursor = steps.checkpoint("cursor", {"after": 0, "rows": 0})
    while rows := read(cursor.value["after"]):
        write(rows)  # after a crash, only this page can be written again
        cursor.save({"after": rows[-1], "rows": cursor.value["rows"] + len(rows)})
    return cursor.value["rows"]


if __name__ == "__main__":
    print(f"exported {export.enqueue().result()} rows")

# Output:
# exported 400 rows
