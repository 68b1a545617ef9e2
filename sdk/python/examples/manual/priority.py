"""The examples of docs/guides/priority.md."""

# No worker: the tasks must keep waiting.

from rowlock import Client, task


# region urgent
@task(queue="mail")
def reset_password(user: int) -> None: ...


receipt = reset_password.options(priority=9).enqueue(7)
# endregion
assert Client().get(receipt.id).priority == 9

# region change
Client().reschedule(receipt.id, priority=2)
# endregion
assert Client().get(receipt.id).priority == 2

# region aging
Client().queues.set("mail", priority_aging_seconds=30)
# endregion
assert Client().queues.get("mail").settings["priority_aging_seconds"] == 30
