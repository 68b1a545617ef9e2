"""A queue's defaults, retention and size limit."""

from rowlock import default_client

# region defaults
default_client().queues.set("mail", max_attempts=5, timeout_seconds=60)
# endregion
# region retention
default_client().queues.set("mail", retention_seconds=7 * 86400, retention_bytes=10 << 30)
# endregion
queue = default_client().queues.set("mail", max_tasks=100_000)
want = {"max_attempts": 5, "timeout_seconds": 60, "retention_seconds": 604800, "retention_bytes": 10 << 30, "max_tasks": 100_000}
assert {name: int(queue.settings[name]) for name in want} == want
assert queue.pending == 0
