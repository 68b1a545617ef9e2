"""A refund whose approval may come early or twice. Run `python -m rowlock worker approval`, then this file."""

from dataclasses import dataclass

from rowlock import SignalTimeout, default_client, steps, task


@dataclass
class Approval:
    by: str


@task(queue="refunds")
def refund_order(order: int) -> str:
    steps.run("ask", lambda: print(f"ask about order {order}", flush=True))
    try:
        approval = steps.wait("approval", timeout="3d", into=Approval)  # occupies no worker
    except SignalTimeout:
        return "expired"
    steps.sleep("grace period", "1s")
    steps.run("pay", lambda: print(f"pay {steps.idempotency_key('pay')}", flush=True))
    return f"approved by {approval.by}"


if __name__ == "__main__":
    receipt = refund_order.enqueue(7)
    for name in ("ada", "bob"):
        sent = default_client().signal(receipt.id, "approval", Approval(name))
        print(name, "was second" if sent.duplicate else "was first")
    print(receipt.result())

# Output:
# ada was first
# bob was second
# approved by ada
