"""The examples of docs/guides/debounce.md."""

# No worker: the tasks must keep waiting.

import json
from datetime import timedelta

from rowlock import Client, task


# region debounce
@task(unique_mode="debounce", delay="10s", debounce_limit="5m")
def reindex(rev: int) -> None: ...


receipt = reindex.options(unique="page-7").enqueue(8)
# endregion
info = Client().get(receipt.id)
assert info.enqueued_at
assert info.run_at == info.enqueued_at + timedelta(seconds=10)
assert reindex.options(unique="page-7").enqueue(9).id == receipt.id
assert json.loads(Client().get(receipt.id).payload) == {"rev": 9}


# region throttle
@task(unique_mode="return", unique_for="1m")
def refresh(rev: int) -> None: ...


receipt = refresh.options(unique="page-9").enqueue(8)
# endregion
Client().cancel(receipt.id)
assert refresh.options(unique="page-9").enqueue(9).id == receipt.id
