"""The examples of docs/guides/request-ids.md."""

# No worker: the tasks must keep waiting.

from rowlock import task


# region id
@task
def ship(order: int) -> None: ...


receipt = ship.options(request_id="ship-4711").enqueue(4711)
# endregion
assert ship.options(request_id="ship-4711").enqueue(4711).id == receipt.id
