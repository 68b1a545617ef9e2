"""Reads a response: a message of the API, an error of the API, or the answer of something else, such as a proxy."""

from __future__ import annotations

import json
import re
from http import HTTPStatus
from typing import Any

from rowlock import errors
from rowlock._failures import Failure, Proof, Remedy, proof_of
from rowlock._member import Member
from rowlock._wire import Response

_ERROR_CODES = range(1, 17)  # gRPC's codes other than OK

# What the statuses of a proxy mean for a request.
_DENIED = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.PROXY_AUTHENTICATION_REQUIRED})
_NOT_FORWARDED = frozenset({HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_EARLY, HTTPStatus.TOO_MANY_REQUESTS})
_WRONG_ADDRESS = frozenset(
    {
        *range(HTTPStatus.MULTIPLE_CHOICES, HTTPStatus.BAD_REQUEST),  # redirects
        HTTPStatus.NOT_FOUND,
        HTTPStatus.METHOD_NOT_ALLOWED,
        HTTPStatus.MISDIRECTED_REQUEST,
    }
)
_CLIENT_CLOSED_REQUEST = 499  # nginx's status for a request that it has already forwarded
_REFUSED = range(HTTPStatus.BAD_REQUEST, _CLIENT_CLOSED_REQUEST)

_MAX_EXAMINED = 1000  # bytes of a page
_MAX_EXCERPT = 200  # characters

_is_seconds = re.compile(r"\d{1,9}(\.\d+)?").fullmatch
_asks_for_tls = re.compile("to an HTTPS server|sent to HTTPS port").search  # the words of Go's HTTP server, and of nginx


def decode(member: Member, response: Response) -> Any:
    """Return the message in a response, or raise its `Failure`."""
    message = _parse(response.body)
    if message is not None and response.status == HTTPStatus.OK:
        return message

    retry_after = float(response.retry_after) if _is_seconds(response.retry_after) else 0.0
    if message is not None and _is_api_error(message):
        raise _of_server(message, retry_after)
    if response.reason == "forming":  # a member answers in plain text until it has an API
        error = errors.UnavailableError(f"the server at {member} is starting, and waits for its cluster")
        raise Failure(error, uncertain=True)
    raise of_proxy(member, response.status, response.body, retry_after)


def _parse(body: bytes) -> dict[str, Any] | None:
    """Return the JSON object in a body, if it is one."""
    try:
        message = json.loads(body.decode())
    except ValueError:
        return None
    return message if isinstance(message, dict) else None


def _is_api_error(message: dict[str, Any]) -> bool:
    """Check the types too, because proxies have JSON errors with fields of the same names."""
    return message.get("code") in _ERROR_CODES and isinstance(message.get("status"), str)


def _of_server(message: dict[str, Any], retry_after: float) -> Failure:
    error = errors.from_status(message, retry_after=retry_after)
    details = message.get("details")
    asks_to_stay = isinstance(details, dict) and details.get("retry") == "here"
    return Failure(error, uncertain=proof_of(error) is Proof.NOTHING, remedy=Remedy.SAME_SERVER if asks_to_stay else Remedy.USUAL)


def of_proxy(member: Member, status: int, body: bytes = b"", retry_after: float = 0.0) -> Failure:
    """Classify a response that is not from the API, by its status."""
    text = f"{member} returned HTTP {status}, which is not a Rowlock response"
    if excerpt := _excerpt(body):
        text += f": {excerpt}"

    if status == HTTPStatus.BAD_REQUEST and _asks_for_tls(excerpt):
        error = errors.DeniedError(f"the server at {member} requires TLS: {member.advice.turn_on_tls}")
        return Failure(error, remedy=Remedy.OTHER_SETTINGS)
    if status in _WRONG_ADDRESS:
        return Failure(errors.InvalidError(f"{text}. {member.advice.check_address}"), remedy=Remedy.OTHER_SETTINGS)
    if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
        return Failure(errors.InvalidError(f"the request is too large for the proxy: {text}", reason="too_large"))
    if status in _DENIED:
        return Failure(errors.DeniedError(text))
    if status in _NOT_FORWARDED:
        return Failure(errors.UnavailableError(text, retry_after=retry_after))
    if status in _REFUSED:
        return Failure(errors.InvalidError(text))
    # It is a server error, or a success that is not the API's. The request may have reached a server.
    return Failure(errors.UnavailableError(text, retry_after=retry_after), uncertain=True)


def of_tunnel(member: Member, status: int) -> Failure:
    """Classify a forward proxy's refusal to connect."""
    text = f"no tunnel to {member}: the proxy returned HTTP {status}"
    return Failure(errors.DeniedError(text) if status in _DENIED else errors.UnavailableError(text))


def _excerpt(body: bytes) -> str:
    """Return the start of a page's text, on one line and without its markup."""
    page = body[:_MAX_EXAMINED].decode(errors="replace")
    words = re.sub(r"<[^>]*>", " ", page).split()
    return " ".join(words)[:_MAX_EXCERPT]
