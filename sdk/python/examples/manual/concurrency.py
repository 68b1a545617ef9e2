"""Concurrency and rate limits across all workers."""

# No worker: the tasks must keep waiting.

from rowlock import default_client, task

# region running
default_client().queues.set("mail", max_running=5)
# endregion
# region rate
default_client().queues.set("mail", rate={"tasks": 30, "per_seconds": 60, "burst": 1})
# endregion
# region key
default_client().queues.set("mail", key_max_running=2, key_rate={"tasks": 10, "per_seconds": 60})
# endregion
settings = default_client().queues.get("mail").settings
assert (settings["max_running"], settings["key_max_running"]) == (5, 2)
assert settings["rate"] == {"tasks": 30, "per_seconds": 60, "burst": 1}
assert settings["key_rate"]["tasks"] == 10


@task(queue="crm")
def sync_contact(contact_id: int) -> None: ...


@task(queue="crm")
def sync_deal(deal_id: int) -> None: ...


default_client().queues.set("crm", rate={"tasks": 100, "per_seconds": 60, "burst": 1})
sync_contact.enqueue(7)
sync_deal.enqueue(8)
crm = default_client().queues.get("crm")
assert (crm.pending, crm.settings["rate"]["tasks"]) == (2, 100)
