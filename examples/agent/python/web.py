"""Serves the page, and connects it to the chats' tasks. Run `python web.py`."""

import hashlib
import json
import os
import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from aiohttp import web
from aiohttp.typedefs import Handler
from pydantic import BaseModel, Field, StrictBool, ValidationError
from rowlock import InvalidError, NotFoundError, RowlockError, StateError, default_client

from agent import chat

client = default_client()
routes = web.RouteTableDef()


class Repeatable(BaseModel):
    id: str = Field(min_length=1, max_length=36)  # the page sends the same ID if it repeats a request


class Text(Repeatable):
    text: str = Field(min_length=1, max_length=4000)


class Approval(BaseModel):
    call: str
    approved: StrictBool


class Stop(BaseModel):
    turn: int


def user_of(request: web.Request) -> str:
    """Identify the user by a random cookie. Replace this with your application's login."""
    if not (session := request.cookies.get("session")):
        raise web.HTTPUnauthorized(text="Open the page first.")
    return hashlib.sha256(session.encode()).hexdigest()


async def own_chat(request: web.Request) -> str:
    user = user_of(request)
    with suppress(InvalidError, NotFoundError):
        found = await client.aget(request.match_info["id"])
        if found.queue == "chat" and found.labels.get("owner") == user:
            return found.id
    raise web.HTTPNotFound(text="There is no such chat.")


@routes.get("/")
async def page(request: web.Request) -> web.StreamResponse:
    response = web.FileResponse(Path(__file__).parent.parent / "index.html")
    if not request.cookies.get("session"):
        response.set_cookie("session", secrets.token_hex(32), httponly=True, samesite="Lax")
    return response


@routes.post("/chats")
async def create(request: web.Request) -> web.Response:
    user = user_of(request)
    body = Repeatable.model_validate_json(await request.read())
    request_id = hashlib.sha256(f"{user}/{body.id}".encode()).hexdigest()  # at most 64 bytes
    receipt = await chat.options(labels={"owner": user}, request_id=request_id).aenqueue()
    return web.json_response({"id": receipt.id})


@routes.post("/chats/{id}/message")
async def message(request: web.Request) -> web.Response:
    chat_id = await own_chat(request)
    body = Text.model_validate_json(await request.read())
    await client.asend(chat_id, "inbox", body.text, message_id=f"inbox/{body.id}")
    return web.json_response({})


@routes.post("/chats/{id}/approval")
async def approval(request: web.Request) -> web.Response:
    chat_id = await own_chat(request)
    body = Approval.model_validate_json(await request.read())
    await client.asignal(chat_id, f"{body.call}/approval", body.approved)
    return web.json_response({})


@routes.post("/chats/{id}/stop")
async def stop(request: web.Request) -> web.Response:
    chat_id = await own_chat(request)
    mailbox = f"stop/{Stop.model_validate_json(await request.read()).turn}"
    await client.asend(chat_id, mailbox, message_id=mailbox)
    return web.json_response({})


@routes.get("/chats/{id}/events")
async def events(request: web.Request) -> web.StreamResponse:
    chat_id = await own_chat(request)
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream", "Cache-Control": "no-store"})
    response.headers["X-Accel-Buffering"] = "no"  # nginx would hold the events back
    await response.prepare(request)

    async def send(event: str, data: object) -> None:
        await response.write(f"event: {event}\ndata: {json.dumps(data)}\n\n".encode())

    try:
        await follow(chat_id, send)
    except RowlockError as error:  # unless the chat has ended, the browser connects again
        if error.reason == "task_ended":
            await send("end", (await client.aget(chat_id)).state)
        else:
            request.app.logger.warning("the events of chat %s failed: %s", chat_id, error)
    return response


async def follow(chat_id: str, send: Callable[[str, object], Awaitable[None]]) -> None:
    after = 0
    while True:
        saved = await client.await_checkpoint(chat_id, "view", after=after)
        after = saved.number
        view = {"messages": []} if saved.value_omitted else saved.decode()  # a finished task drops a very large one
        await send("view", view)
        if child := view.get("answering"):
            with suppress(StateError):  # the answer was stopped or has failed, as the next view shows
                async for event in client.astream(child, "answer"):
                    if event.type != "result":  # the next view has the result
                        await send(event.type, event.text)


@web.middleware
async def errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except NotFoundError:
        raise web.HTTPNotFound(text="There is no such chat.") from None
    except (ValidationError, InvalidError) as error:
        request.app.logger.warning("%s is invalid: %s", request.path, error)
        raise web.HTTPBadRequest(text="The request is invalid.") from None
    except StateError:
        raise web.HTTPConflict(text="It is too late for that.") from None


if __name__ == "__main__":
    app = web.Application(middlewares=[errors])
    app.add_routes(routes)
    web.run_app(app, host="127.0.0.1", port=int(os.environ.get("PORT", "8000")), handler_cancellation=True, shutdown_timeout=1)
