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
