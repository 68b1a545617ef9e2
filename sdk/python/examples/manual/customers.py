"""A hold and a limit for one customer."""

from rowlock import default_client

# region hold
queues = default_client().queues
queues.hold("sync", fair_key="acme", duration="20m", reason="their API is down")
# endregion
assert len(queues.holds("sync")) == 1
# region hold
queues.lift("sync", fair_key="acme")  # resumes them early
# endregion
assert not queues.holds("sync")
# region limit
default_client().queues.set_key_limits("sync", "acme", max_running=20)
# endregion
assert next(queues.keys("sync")).max_running == 20
