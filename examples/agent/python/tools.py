"""The agent's tools. Replace the bodies of `list_orders` and `refund` with your own.

The model chooses the arguments, and users can persuade it. A tool must therefore touch only what belongs to `user`.
"""

import hashlib
import json
import os
from pathlib import Path

from pydantic import BaseModel, Field, ValidationError
from rowlock import current_task

FILES = Path(os.environ.get("AGENT_FILES", "files"))  # in production, a bucket that all workers share


class ListOrders(BaseModel):
    """List the user's latest orders."""

    limit: int = Field(ge=1, le=100_000)


class Refund(BaseModel):
    """Refund an order."""

    order: int = Field(ge=1)


SCHEMAS: dict[str, type[BaseModel]] = {"list_orders": ListOrders, "refund": Refund}
TOOLS = [
    {"type": "function", "function": {"name": name, "description": schema.__doc__, "parameters": schema.model_json_schema()}}
    for name, schema in SCHEMAS.items()
]
NEED_APPROVAL = {"refund"}


def list_orders(user: str, limit: int) -> str:
    return json.dumps([{"order": n, "item": "green tea"} for n in range(1, limit + 1)])


def refund(user: str, order: int) -> str:
    key = f"refund/{user}/{order}"  # not the step's key, which changes if the model is asked again
    print(f"{user}: refund of order {order} with key {key}", flush=True)  # a payment service ignores a repeated key
    return f"Refunded order {order}."


def mistake_in(name: str, arguments: str) -> str | None:
    """Describe what is wrong with a call, so that the model can correct it."""
    if name not in SCHEMAS:
        return "There is no such tool."
    try:
        SCHEMAS[name].model_validate_json(arguments)
    except ValidationError:
        return "The arguments are invalid."
    return None


def run_tool(name: str, arguments: str) -> str:
    user = current_task().labels["owner"]
    if name == "list_orders":
        return store_if_large(user, list_orders(user, ListOrders.model_validate_json(arguments).limit))
    if name == "refund":
        return refund(user, Refund.model_validate_json(arguments).order)
    raise NotImplementedError(name)


def store_if_large(user: str, result: str) -> str:
    if len(result) <= 2000:
        return result
    name = hashlib.sha256(result.encode()).hexdigest()  # a repeated step writes the same file
    (FILES / user).mkdir(parents=True, exist_ok=True)
    (FILES / user / name).write_text(result, encoding="utf-8")
    return f"The result is in the file {name}. It starts with: {result[:1000]}"
