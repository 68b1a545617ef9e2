"""Schedules that are stored directly or declared in code."""
# No worker: the stored schedules are checked.

from zoneinfo import ZoneInfo

from rowlock import apply_schedules, default_client, schedule, task


# region put
@task(queue="reports")
def report(day: str) -> None: ...


if __name__ == "__main__":
    call = report.new("{{nominal_date}}")
    default_client().schedules.put("morning", "0 9 * * mon-fri", call, in_zone="Europe/Berlin")
    # endregion
    ticks = [t.astimezone(ZoneInfo("Europe/Berlin")) for t in default_client().schedules.get("morning").next_times]
    assert {(t.weekday(), t.hour) for t in ticks} == {(day, 9) for day in range(5)}
    default_client().schedules.put("shop-old", "@yearly", call)

# region sync
# This stores nothing yet.
schedule("shop-report", "@daily", report.new("{{nominal_date}}"), in_zone="Europe/Berlin")

if __name__ == "__main__":
    apply_schedules(prune="shop-")  # or: python -m rowlock schedules MODULE --prune shop-
    # endregion
    assert [s.name for s in default_client().schedules.list()] == ["morning", "shop-report"]
    assert default_client().schedules.get("shop-report").spec.time_zone == "Europe/Berlin"
