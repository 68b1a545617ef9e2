"""The examples of docs/guides/operations.md."""

from rowlock import Client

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
client = Client()
tasks = client.list(queue="mail", states=["scheduled", "blocked", "pending", "dead_letter"])
refused = [change for change in client.move("slow", *[t.id for t in tasks]) if change.error]
# endregion

assert (refused, client.get(other.id).queue, client.get(bystander.id).queue) == ([], "slow", "sms")
