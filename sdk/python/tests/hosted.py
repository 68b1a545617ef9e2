"""The application of hosts.py: a request enqueues a task, which appends its number to a ledger."""

import os

if os.environ.get("GEVENT"):
    from gevent import monkey

    monkey.patch_all()

import asyncio
import socket
import time

from rowlock import Worker, default_client, task


def record(name, value=""):
    with open(name, "a") as f:
        f.write(f"{value}\n")


def hold(what):
    record(f"{what}-held")
    while not os.path.exists(f"{what}-gate"):
        time.sleep(0.01)


@task(queue=os.environ["QUEUE"], max_attempts=1)
def book(number: str):
    record("starts", number)
    if number == "slow-task":
        hold("task")
    record("ledger", number)
    return number


@task(queue=os.environ["QUEUE"], max_attempts=1, timeout=1)
def call_silent_peer():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        try:
            ours.recv(1)
        finally:
            record("cleaned-up")


default_client().queues.list()  # leaves a connection open in a server that forks after the import


def wsgi(environ, start_response):
    if (number := environ["QUERY_STRING"]) == "slow-request":
        hold("request")
    ident = book.enqueue(number).id.encode()
    start_response("200 OK", [("Content-Length", str(len(ident)))])
    return [ident]


async def asgi(scope, receive, send):
    """Also runs a worker, for as long as the server runs."""
    if scope["type"] == "lifespan":
        await receive()
        worker = Worker([book], grace_period=600)
        running = asyncio.create_task(asyncio.to_thread(worker.run))
        await send({"type": "lifespan.startup.complete"})
        await receive()
        worker.stop()
        await running
        await send({"type": "lifespan.shutdown.complete"})
        return
    if (number := scope["query_string"].decode()) == "slow-request":
        await asyncio.to_thread(hold, "request")
    receipt = await book.aenqueue(number)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": receipt.id.encode()})
