"""Tenants that take turns."""
# No worker: the stored task is checked.

from rowlock import default_client, task


# region fair
@task
def export(month: str) -> None: ...


if __name__ == "__main__":
    export.options(fair_key="acme").enqueue("2026-10")
    # endregion
    assert [t.fair_key for t in default_client().list()] == ["acme"]

    # region time
    default_client().queues.set("default", fairness="time")
    # endregion
    # region begun
    default_client().queues.set("default", begun_first=True)
    # endregion
    settings = default_client().queues.get("default").settings
    assert settings["fairness"] == "time"
    assert settings["begun_first"]
