"""A hold and a limit for one customer."""

from rowlock import NewTask, before_enqueue, default_client, task


# region hook
@before_enqueue
def by_customer(new: NewTask) -> NewTask:
    customer = new.payload.get("customer") if isinstance(new.payload, dict) else None
    return new.with_options({"fair_key": str(customer)}) if customer and not new.options.get("fair_key") else new


# endregion
@task
def sync_account(customer: str) -> None: ...


assert default_client().get(sync_account.enqueue("acme").id).fair_key == "acme"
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
