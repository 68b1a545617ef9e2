"""FastAPI: enqueue in a request, and show the result later, but only to the task's owner.

`uvicorn fastapi_app:app` serves it, `python -m rowlock worker fastapi_app` runs its tasks.
"""

import secrets
import uuid
from typing import Annotated

from fastapi import Cookie, Depends, FastAPI, HTTPException, Response

from rowlock import InvalidError, NotFoundError, default_client, task

app = FastAPI()
sessions: dict[str, str] = {}  # user IDs by session cookie; use your application's own authentication instead


def current_user(session: Annotated[str, Cookie()] = "") -> str:
    if session not in sessions:
        raise HTTPException(401, "not signed in")
    return sessions[session]


@task(queue="mail")
async def send_welcome(to: str) -> str:
    return f"welcomed {to}"


@app.post("/sign-up", status_code=202)
async def sign_up(address: str, response: Response) -> dict[str, str]:
    user, session = str(uuid.uuid4()), secrets.token_urlsafe()
    sessions[session] = user
    response.set_cookie("session", session, httponly=True)
    receipt = await send_welcome.options(labels={"owner": user}).aenqueue(address)
    return {"task": receipt.id}


# Not async, because the client's `get` blocks. FastAPI runs it in a thread.
@app.get("/tasks/{task_id}")
def state(task_id: str, user: Annotated[str, Depends(current_user)]) -> dict[str, object]:
    try:
        found = default_client().get(task_id)
    except (NotFoundError, InvalidError):
        found = None
    if found is None or found.labels.get("owner") != user:  # task IDs can be guessed
        raise HTTPException(404, "no such task")
    return {"state": found.state, "result": found.decode_result()}
