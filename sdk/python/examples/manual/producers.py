"""The examples of docs/guides/producers.md."""

# No worker: the tasks must keep waiting.

from rowlock import Client, task


# region one
@task(queue="mail")
def send_email(to: str) -> None: ...


receipt = send_email.enqueue("ada@example.com")  # in asyncio: await send_email.aenqueue(...)
print(receipt.id)
# endregion

# region many
client = Client()
receipts = client.enqueue_many(send_email.new(to) for to in ["ada@example.com", "bob@example.com"])
# endregion
assert [client.get(r.id).queue for r in receipts] == ["mail", "mail"]

by_kind = client.enqueue("send_email", {"to": "ada@example.com"}, queue="mail")
assert client.get(by_kind.id).payload == client.get(receipt.id).payload


# region defaults
@task(queue="sms", max_attempts=5)
def send_sms(to: str) -> None: ...


receipt = send_sms.options(max_attempts=1).enqueue("555-0100")
# endregion
info = client.get(receipt.id)
assert (info.queue, info.max_attempts) == ("sms", 1)

# region labels
receipt = send_email.options(labels={"region": "eu"}).enqueue("ada@example.com")
# endregion
assert [t.id for t in client.list(where='labels.region == "eu"')] == [receipt.id]
