"""The examples of docs/guides/watch.md."""

import threading

from rowlock import Client


def expire_tasks() -> None:
    """Keep making dead letters, because the watch sees only those after its start."""
    client = Client()
    while True:
        client.enqueue("send_email", queue="mail", ttl=0.05).wait()


threading.Thread(target=expire_tasks, daemon=True).start()

# region watch
for event in Client().watch(queue="mail", states=["dead_letter"]):
    print(event.task_id, event.reason)
    # endregion
    break
assert event.reason == "expired"
