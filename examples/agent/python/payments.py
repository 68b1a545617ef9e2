"""A client of the stand-in's payment service. Replace it with your own."""

import os

from aiohttp import ClientSession
from rowlock import Permanent, RetryAfter

URL = f"http://127.0.0.1:{int(os.environ.get('STAND_IN_PORT', '8001'))}/refunds"


async def refund_order(user: str, order: int) -> str:
    """Refund an order. The model chooses it, so the service must check that it is the user's."""
    headers = {"Idempotency-Key": f"refund/{user}/{order}"}
    async with ClientSession() as session, session.post(URL, json={"user": user, "order": order}, headers=headers) as response:
        if response.status == 429:
            raise retry_after(response.headers.get("Retry-After", ""))
        if response.status == 402:
            raise Permanent("the refund was declined")
        response.raise_for_status()
    return f"Refunded order {order}."


def retry_after(header: str) -> RetryAfter:
    """Return the error for a 429 response. Unlike a Snooze, it stays inside its step, where no framework can catch it."""
    return RetryAfter(int(header) if header.isdigit() else 10, "too many requests")
