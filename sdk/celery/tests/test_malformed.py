"""A message that the worker cannot handle fails alone."""

import json
from base64 import b64encode

from tests.harness import Case


def message(**headers):
    """Return the payload of a call of shop.note."""
    envelope = {
        "content-type": "application/json",
        "content-encoding": "utf-8",
        "headers": {"task": "shop.note", "id": json.dumps(headers)} | headers,
        "properties": {"delivery_info": {}},
        "embed": {},
    }
    return json.dumps({"args": ["malformed"], "kwargs": {}, "celery": envelope}).encode()


class Malformed(Case):
    def check(self, pool):
        site = self.new_site()
        tasks = [
            {"kind": "celery.dead_letter"},  # it is not the notice of a failure
            {"kind": "celery.revoked", "labels": {"celery_kind": "shop.note"}, "payload": message(id=[])},
            {"kind": "shop.note", "payload": message(id=[])},
            {"kind": "shop.note", "payload": message(timelimit=[1, 2, 3])},  # Celery reads it when the task has a slot
            {"kind": "shop.note", "payload": message(timelimit=7)},
        ]
        for task in tasks:
            task.update(queue=site.queue, payload=b64encode(task.get("payload", b"")).decode())
        results = site.post("/v1/tasks", tasks=tasks)["results"]

        worker = site.worker(pool=pool)
        for result in results:
            site.wait_for_state(result["task_id"], "dead_letter")
        self.assertEqual(site.result(site.send("note", "next")), "next")
        self.assertEqual(site.ledger(), ["next"])
        self.assertEqual(worker.stop(), 0)

    def test_prefork(self):
        self.check("prefork")

    def test_solo(self):
        self.check("solo")
