"""A schedule with a deadline."""
# No worker: the stored schedule is checked.

from rowlock import default_client, task


@task
def report() -> None: ...


# region deadline
default_client().schedules.put("nightly", "30 2 * * *", report.new(), succeed_within="2h")
# endregion
assert default_client().call("GET", "/v1/schedules/nightly")["schedule"]["deadline_seconds"] == 7200
assert not list(default_client().schedules.list(unhealthy=True))
