"""One blocking HTTP/1.1 connection. `http.client` connects (TLS, proxy tunnels) and httptools parses; see ADR 18."""

from __future__ import annotations

import http.client
import io
import os
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from rowlock._config import Endpoint, Proxy
from rowlock._version import __version__

try:
    import httptools
except ImportError:  # other interpreters than CPython use the slower parser of http.client
    httptools = None

CONNECT_TIMEOUT = 3.0
TICK = 0.25
"""How often a blocked request checks its deadline and its server."""

USER_AGENT = f"rowlock-python/{__version__}"
ECHO = "Rowlock-Echo"
"""A request header that the server copies to its response."""


def new_echo() -> str:
    """Return a value for `ECHO` that no other request has, in any process."""
    return os.urandom(8).hex()


def check_echo(sent: str, received: str) -> None:
    """Raise if a response belongs to another request. Proxies respond without the header."""
    if received and received != sent:
        raise http.client.HTTPException("the response belongs to another request")


class NotHTTPError(Exception):
    """The peer responded in another protocol."""


class Response:
    """A complete response. The `on_` methods are the callbacks of httptools."""

    def __init__(self, status: int = 0, retry_after: str = "", body: bytes = b"", reason: str = "") -> None:
        self.status = status
        self.retry_after = retry_after
        self.reason = reason  # of a server's refusal in plain text
        self.parts = [body] if body else []
        self.reusable = False
        self.echo = ""
        self._framed = False  # the end of the body does not depend on the connection closing
        self._complete = False
        self._parser: Any = None

    @classmethod
    def of(cls, status: int, header: Callable[[str, str], str], body: bytes) -> Response:
        """Convert a response that another library has read. `header` takes a name and a default."""
        return cls(status, header("Retry-After", ""), body, header("Rowlock-Error", ""))

    @property
    def body(self) -> bytes:
        return b"".join(self.parts)

    def parse(self, receive: Callable[[], bytes], check: Callable[[], None]) -> Response:
        """Read the response with httptools."""
        parser = self._parser = httptools.HttpResponseParser(self)
        try:
            while data := receive():
                parser.feed_data(data)
                if self._complete:
                    break
                check()
            self.status = parser.get_status_code()
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as e:
            raise (http.client.HTTPException(str(e)) if parser.get_status_code() else NotHTTPError()) from None
        finally:
            self._parser = None  # breaks the reference cycle
        if not self._complete and (self._framed or self.status < 200):
            raise ConnectionResetError("the connection was closed")
        return self

    def on_message_begin(self) -> None:
        if self._complete:
            raise ValueError("a second response")  # httptools reports it as a parser error

    def on_header(self, name: bytes, value: bytes) -> None:
        name = name.lower()
        if name in (b"content-length", b"transfer-encoding"):
            self._framed = True
        elif name == b"retry-after":
            self.retry_after = value.decode("latin-1")
        elif name == b"rowlock-error":
            self.reason = value.decode("latin-1")
        elif name == b"rowlock-echo":
            self.echo = value.decode("latin-1")

    def on_body(self, part: bytes) -> None:
        self.parts.append(part)

    def on_message_complete(self) -> None:
        self._complete = self._parser.get_status_code() >= 200  # an interim response precedes the real one
        self.reusable = self._parser.should_keep_alive()


class Connection:
    """A connection to one server. `check` is called while it is blocked, and raises to abandon the request.

    Only the process that opened it can use it. To a forked process, it appears to be broken.
    """

    def __init__(self, endpoint: Endpoint, proxy: Proxy | None, tls: ssl.SSLContext | None, timeout: float) -> None:
        host, port = (proxy.host, proxy.port) if proxy else (endpoint.host, endpoint.port)
        self._base = endpoint.prefix
        self._headers = f"Host: {endpoint.authority}\r\nUser-Agent: {USER_AGENT}\r\nContent-Type: application/json\r\n"
        dialer: http.client.HTTPConnection
        if endpoint.scheme == "https":
            dialer = http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)
            if proxy:
                dialer.set_tunnel(endpoint.host, endpoint.port, proxy.headers)
        else:
            dialer = http.client.HTTPConnection(host, port, timeout=timeout)
            if proxy:
                self._base = f"http://{endpoint.authority}{endpoint.prefix}"
                self._headers += "".join(f"{name}: {value}\r\n" for name, value in proxy.headers.items())
        try:
            dialer.connect()
        except BaseException:
            dialer.close()
            raise
        self.socket: socket.socket = dialer.sock
        self.socket.settimeout(TICK)
        self.sent = False
        """Whether the latest request was written completely, so that a server may have applied it."""
        self.idle_since = 0.0
        self._process = os.getpid()
        self._echo = ""

    def is_inherited(self) -> bool:
        return self._process != os.getpid()

    def close(self) -> None:
        if self.is_inherited():
            self.socket.detach()  # a daemon may have closed the descriptor, and reused its number
        else:
            self.socket.close()

    def shut_down(self) -> None:
        """Make a blocked request fail. Safe in any thread."""
        if not self.is_inherited():
            with suppress(OSError):  # already closed
                socket.socket.shutdown(self.socket, socket.SHUT_RDWR)  # SSLSocket.shutdown is not thread-safe

    def _check_owner(self) -> None:
        if self.is_inherited():
            raise ConnectionResetError("the connection belongs to the parent process")

    def request(self, method: str, path: str, token: str, body: bytes, check: Callable[[], None]) -> Response:
        """Send a request and read its response."""
        try:
            self.send(method, path, token, body, check)
        except (ConnectionError, ssl.SSLError):
            # A peer that rejects a large body responds and closes the connection without reading the rest.
            response = self._read(check)
            response.reusable = False
        else:
            response = self._read(check)
        check_echo(self._echo, response.echo)
        return response

    def send(self, method: str, path: str, token: str, body: bytes, check: Callable[[], None], accept: str = "*/*") -> None:
        """Write a request."""
        self.sent = False
        self._echo = new_echo()
        self._check_owner()
        authorization = f"Authorization: Bearer {token}\r\n" if token else ""
        head = f"{method} {self._base}{path} HTTP/1.1\r\n{self._headers}{authorization}Accept: {accept}\r\n{ECHO}: {self._echo}\r\n"
        rest: bytes | memoryview = f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body
        while True:
            try:
                written = self.socket.send(rest)
            except TimeoutError:
                written = 0
            if written == len(rest):
                self.sent = True
                return
            rest = memoryview(rest)[written:]
            check()

    def receive(self, check: Callable[[], None], size: int = 1 << 16) -> bytes:
        """Return the next bytes, or none when the peer has closed the connection."""
        while True:
            self._check_owner()
            try:
                return self.socket.recv(size)
            except TimeoutError:
                pass
            check()

    def stream(self, check: Callable[[], None]) -> http.client.HTTPResponse:
        """Read the head of a response, and return a file of its body."""
        reader = io.BufferedReader(_Reader(self, check))
        if not b"HTTP/".startswith(reader.peek(5)[:5]):
            raise NotHTTPError
        response = http.client.HTTPResponse(_Source(reader))  # type: ignore[arg-type]
        response.begin()
        return response

    def _read(self, check: Callable[[], None]) -> Response:
        if httptools is None:
            stream = self.stream(check)
            response = Response.of(stream.status, stream.headers.get, stream.read())
            response.reusable = not stream.will_close
            response.echo = stream.headers.get(ECHO, "")
            return response
        return Response().parse(partial(self.receive, check), check)


class _Reader(io.RawIOBase):
    def __init__(self, connection: Connection, check: Callable[[], None]) -> None:
        self._connection = connection
        self._check = check

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._connection.receive(self._check, len(buffer))
        buffer[: len(data)] = data
        return len(data)


class _Source:
    """Stands in for the socket that `HTTPResponse` expects."""

    def __init__(self, reader: io.BufferedReader[_Reader]) -> None:
        self._reader = reader

    def makefile(self, _mode: str) -> io.BufferedReader[_Reader]:
        return self._reader
