"""The example of docs/guides/filters.md."""

from rowlock import Client

wanted = Client().enqueue("send", queue="mail", fair_key="42", labels={"customer": "42"})
Client().enqueue("send", queue="mail", fair_key="43")

# region list
client = Client()
for info in client.list(queue="mail", states="pending", where='fair_key == "42"'):
    print(info.id, info.kind, info.state)
# endregion

assert info.id == wanted.id
assert [found.id for found in client.list(where='search("customer=42")')] == [wanted.id]
