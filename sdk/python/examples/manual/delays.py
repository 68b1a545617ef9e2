"""The examples of docs/guides/delays.md."""

# No worker: the tasks must keep waiting.

from datetime import datetime, timedelta, timezone

from rowlock import Client, task


# region delay
@task
def remind(user: int) -> None: ...


receipt = remind.options(delay="10m").enqueue(7)  # or seconds, or a timedelta
# endregion
info = Client().get(receipt.id)
assert info.enqueued_at
assert info.run_at == info.enqueued_at + timedelta(minutes=10)

# region at
at = datetime(2030, 1, 31, 8, tzinfo=timezone.utc)  # must have a time zone
receipt = remind.options(run_at=at).enqueue(7)
# endregion
assert at < info.enqueued_at or Client().get(receipt.id).run_at == at

# region reschedule
Client().reschedule(receipt.id, delay="1h")
# endregion
run_at = Client().get(receipt.id).run_at
assert run_at
assert round((run_at - info.enqueued_at) / timedelta(hours=1)) == 1

# region ttl
receipt = remind.options(ttl="5m").enqueue(7)
# endregion
info = Client().get(receipt.id)
assert info.enqueued_at
assert info.expires_at == info.enqueued_at + timedelta(minutes=5)
