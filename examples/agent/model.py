"""A stand-in for a language model, which speaks the chat-completions protocol on loopback. Run `python3 model.py`.

It answers "refund 7", "refund 7,8" and "list 3 orders" with tool calls, and repeats any other message. As with a real model, no two
answers are the same. `POST /control` changes the fields of `Control`, and `GET /control` returns them.
`POST /refunds` stands in for a payment service.
"""

import json
import os
import re
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


@dataclass
class Control:
    status: int = 200  # of the next responses, such as 429
    retry_after: str = "5"  # the header of a 429
    pause_after: int | None = None  # answers wait after this many words, until the number is raised or removed
    delay: float = 0.1  # seconds between words
    padding: int = 0  # further words in each answer
    cut_off: bool = False  # streams end without a finish reason
    always_call: str = ""  # every answer calls this tool, with the same ID
    requests: list[dict[str, Any]] = field(default_factory=list)
    abandoned: int = 0  # answers whose client has disconnected
    refund_status: int | None = 200  # of the next refunds, which wait while it is None
    refunds: list[dict[str, Any]] = field(default_factory=list)


control = Control()
lock = threading.Lock()


def deltas(number: int, messages: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """Yield the parts of an answer."""
    if control.always_call:
        function = {"name": control.always_call, "arguments": '{"order": 7, "limit": 1}'}
        yield {"tool_calls": [{"index": 0, "id": "same", "type": "function", "function": function}]}
        return
    role, text = messages[-1]["role"], messages[-1]["content"]
    if role == "user" and (match := re.match(r"(refund|list) (\S+)", text, re.IGNORECASE)):
        name, parameter = ("refund", "order") if match[1].lower() == "refund" else ("list_orders", "limit")
        function = {"name": name, "arguments": f'{{"{parameter}": '}
        for index, value in enumerate(match[2].split(",")):
            yield {"tool_calls": [{"index": index, "id": f"call_{number}_{index}", "type": "function", "function": function}]}
            yield {"tool_calls": [{"index": index, "function": {"arguments": value + "}"}}]}
        return
    for word in re.findall(r"\s*\S+", f"Answer {number}. {'The tool' if role == 'tool' else 'You'} said: {text[:300]}"):
        yield {"content": word}
    for _ in range(control.padding):
        yield {"content": " more"}


def completion(number: int, messages: list[dict[str, Any]]) -> dict[str, Any]:
    """Return a whole answer."""
    while control.pause_after is not None:
        time.sleep(0.05)
    parts = list(deltas(number, messages))
    message: dict[str, Any] = {"role": "assistant", "content": "".join(part.get("content", "") for part in parts) or None}
    for call in (call for part in parts for call in part.get("tool_calls", [])):
        if "id" in call:
            message.setdefault("tool_calls", []).append({"id": call["id"], "type": "function", "function": dict(call["function"])})
        else:
            message["tool_calls"][-1]["function"]["arguments"] += call["function"]["arguments"]
    choice = {"index": 0, "message": message, "finish_reason": "tool_calls" if "tool_calls" in message else "stop"}
    return {"id": f"answer-{number}", "object": "chat.completion", "created": 0, "model": "stand-in", "choices": [choice]}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond(200, asdict(control))

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/control":
            vars(control).update(body)
            return self.respond(200, {})
        if self.path == "/refunds":
            return self.refund(body)
        if self.path != "/v1/chat/completions":
            return self.respond(404, {"error": {"message": "no such route"}})
        with lock:
            status = control.status
            control.requests.append({**body, "authorization": self.headers["Authorization"]})
            number = len(control.requests)
        if status != 200:
            return self.respond(status, {"error": {"message": f"the stand-in responds with {status}"}})
        try:
            if body.get("stream"):
                self.answer(number, body["messages"])
            else:
                self.respond(200, completion(number, body["messages"]))
        except ConnectionError:
            with lock:
                control.abandoned += 1

    def answer(self, number: int, messages: list[dict[str, Any]]) -> None:
        def send(delta: dict[str, Any], finish_reason: str | None = None) -> None:
            chunk = {"id": f"answer-{number}", "object": "chat.completion.chunk", "created": 0, "model": "stand-in"}
            choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
            self.wfile.write(f"data: {json.dumps({**chunk, 'choices': [choice]})}\n\n".encode())

        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        send({"role": "assistant"})
        parts = list(deltas(number, messages))
        for sent, delta in enumerate(parts):
            while (limit := control.pause_after) is not None and sent >= limit:
                self.wfile.write(b": paused\n")  # fails if the client has disconnected
                time.sleep(0.05)
            time.sleep(control.delay)
            send(delta)
        if control.cut_off:
            return
        send({}, "tool_calls" if "tool_calls" in parts[0] else "stop")
        self.wfile.write(b"data: [DONE]\n\n")

    def refund(self, body: dict[str, Any]) -> None:
        control.refunds.append({**body, "key": self.headers["Idempotency-Key"]})
        while (status := control.refund_status) is None:
            time.sleep(0.05)
        with suppress(ConnectionError):
            self.respond(status, {})

    def respond(self, status: int, body: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        if status == 429:
            self.send_header("Retry-After", control.retry_after)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: Any) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("STAND_IN_PORT", "8001"))), Handler).serve_forever()
