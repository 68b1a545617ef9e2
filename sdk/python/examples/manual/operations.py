"""The example of docs/guides/operations.md."""

from uuid import uuid4

from rowlock import Client

selected = Client().enqueue("send", queue="mail", labels={"campaign": "spring"})
other = Client().enqueue("send", queue="mail")

# region cancel
spring = {"queue": "mail", "where": 'labels.campaign == "spring"'}
body = {"action": "cancel", "selection": spring, "request_id": str(uuid4())}
Client().call("POST", "/v1/operations", body)
# endregion

assert selected.wait(30).state == "cancelled"
assert other.state() == "pending"
