"""Examples of docs/guides/dead-letters.md."""

# No worker command: the retried task must stay pending.
from rowlock import Permanent, Worker, default_client, task


@task(queue="mail")
def send_email() -> None:
    raise Permanent("no such mailbox")


receipt = send_email.enqueue()
Worker([send_email], max_tasks=1).run()
assert receipt.state() == "dead_letter"

charge = default_client().enqueue("charge", queue="payments")
confirmation = send_email.options(depends_on=charge.id).enqueue()
default_client().cancel(charge.id)
assert confirmation.wait().reason == "dependency_failed"

# region retry
client = default_client()
queue = client.queues.get("mail")  # with an empty name, list would cover all queues
for dead in client.list(queue=queue.name, states="dead_letter"):
    print(dead.id, dead.reason, dead.errors)
operation = client.operations.start("retry", queue=queue.name, states=["dead_letter"])
client.operations.wait(operation.id)
# endregion
assert (receipt.state(), confirmation.state()) == ("pending", "dead_letter")
