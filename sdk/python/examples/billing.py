"""A nightly fan-out that invoices each customer of a shop, and then closes the ledger with the total.

The total is right whichever process dies on the way. If an invoice fails, the ledger stays open and the batch raises an
alert, until the dead letter is retried. SHOP_URL is the shop's API, whose PUT requests can be repeated.

Run this file, and then `rowlock schedule trigger billing-python`.
"""

import itertools
import json
import os
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from rowlock import NewBatch, Permanent, Worker, current_task, default_client, task

QUEUE = "billing-python"


def shop(method: str, path: str) -> Any:
    """Make a request to the shop's API. A retry cannot help one that the shop has rejected."""
    try:
        with urlopen(Request(os.environ["SHOP_URL"] + path, method=method), timeout=300) as response:
            return json.load(response)
    except HTTPError as e:
        if e.code == 422:
            raise Permanent(f"the shop rejected {path}") from e
        raise


@task(queue=QUEUE)
def add_invoices() -> None:
    """Fill the task's own batch. The keys keep a second attempt from adding a customer again."""
    batch = current_task().batch_id
    for page in itertools.count(1):
        if not (customers := shop("GET", f"/customers/{page}")):
            break
        default_client().enqueue_many(invoice.options(in_batch=batch, unique=f"{batch}/{c}").new(c) for c in customers)


@task(queue=QUEUE, unique_mode="return", unique_for=14 * 24 * 3600)
def invoice(customer: int) -> int:
    return int(shop("PUT", f"/invoices/{current_task().batch_id}/{customer}"))


@task(queue=QUEUE)
def close_ledger() -> None:
    batch = default_client().batches.get(current_task().callback_of)
    tasks = list(default_client().list(batch_id=batch.id, states="completed"))
    if len(tasks) != batch.completed:
        raise Permanent(f"found {len(tasks)} of {batch.completed} results")
    total = sum(t.decode_result() for t in tasks if t.kind == "invoice")
    shop("PUT", f"/ledgers/{batch.id}/{total}")


if __name__ == "__main__":
    nightly = NewBatch("invoices", on_success=close_ledger.new())
    default_client().schedules.put_batch(QUEUE, "0 2 * * *", nightly, [add_invoices.new()], in_zone="Europe/Berlin")
    Worker([add_invoices, invoice, close_ledger]).run()
