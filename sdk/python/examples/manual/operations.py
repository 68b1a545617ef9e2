"""The examples of docs/guides/operations.md."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from rowlock import Client, RowlockError
from rowlock.records import TaskChange

selected = Client().enqueue("send", queue="mail", labels={"campaign": "spring"})
other = Client().enqueue("send", queue="mail")
bystander = Client().enqueue("send", queue="sms", labels={"campaign": "spring"})

# region cancel
operations = Client().operations
spring = 'labels.campaign == "spring"'
print(operations.count("cancel", queue="mail", where=spring).matched)
operation = operations.start("cancel", queue="mail", where=spring)
operation = operations.wait(operation.id)
# endregion

assert (operation.state, operation.changed) == ("done", 1)
assert (selected.state(), other.state()) == ("cancelled", "pending")


# region move
def move_all(client: Client, source: str, target: str) -> Sequence[TaskChange]:
    queue = client.queues.get(source)
    tasks = client.list(queue=queue.name, states=["scheduled", "blocked", "pending", "dead_letter"])
    return client.move(target, *[t.id for t in tasks])


# endregion

client = Client()
missing: Any
for missing in ("", None):
    with suppress(RowlockError, TypeError):
        move_all(client, missing, "slow")
        raise AssertionError(f"the name {missing!r} was accepted")
refused = [change for change in move_all(client, "mail", "slow") if change.error]
assert (refused, client.get(other.id).queue, client.get(bystander.id).queue) == ([], "slow", "sms")
