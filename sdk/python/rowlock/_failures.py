"""Classifies the result of one attempt, as the transport policy in sdk/conformance/README.md specifies."""

from __future__ import annotations

import json
import re
import ssl
from typing import Any

from rowlock import errors
from rowlock._member import Member
from rowlock._wire import NotHTTPError, Response

FORGOTTEN = ("restored", "unknown_producer", "sequence_forgotten")
"""Reasons which mean that the servers no longer know whether they applied an earlier attempt."""

_FINAL = ("INVALID_ARGUMENT", "NOT_FOUND", "ALREADY_EXISTS", "OUT_OF_RANGE", "FAILED_PRECONDITION")
_REJECTED = (*_FINAL, "RESOURCE_EXHAUSTED", "PERMISSION_DENIED", "UNAUTHENTICATED", "UNIMPLEMENTED")


class Failure(Exception):
    """A failed attempt."""

    def __init__(self, error: errors.RowlockError, *, uncertain: bool = False, setup: bool = False, stay: bool = False) -> None:
        super().__init__(error)
        self.error = error
        self.uncertain = uncertain
        """The request may have been applied."""
        self.setup = setup
        """The address or the TLS settings look wrong. That is permanent unless the client has reached a server before."""
        self.stay = stay
        """The server asked for a retry at the same address."""


def is_retryable(e: errors.RowlockError) -> bool:
    """Report whether the same request may succeed later."""
    if isinstance(e, errors.UnavailableError) or e.status in ("ABORTED", "CANCELLED"):
        return True
    return e.status == "RESOURCE_EXHAUSTED" and e.retry_after > 0 and e.reason not in ("no_space", "no_memory")


def is_final(e: errors.RowlockError) -> bool:
    """Report whether the error proves that no earlier attempt was applied: the server would have replayed that response."""
    return e.status in _FINAL and e.reason not in FORGOTTEN


def is_unacceptable(error: errors.RowlockError) -> bool:
    """Report whether a request was refused for its content: it is malformed, or too large for the server or a proxy."""
    return error.reason == "too_large" or (
        error.status == "INVALID_ARGUMENT" and error.reason not in ("no_such_method", "unknown_session")
    )


def decode(member: Member, response: Response) -> Any:
    """Return the message in a response, or raise its `Failure`."""
    try:
        message = json.loads(response.body.decode())
    except ValueError:
        message = None
    if response.status == 200 and isinstance(message, dict):
        return message
    retry_after = float(response.retry_after) if re.fullmatch(r"\d{1,9}(\.\d+)?", response.retry_after) else 0.0
    # Proxies have JSON errors too, with fields of the same names.
    if isinstance(message, dict) and message.get("code") in range(1, 17) and isinstance(message.get("status"), str):
        e = errors.from_status(message, retry_after=retry_after)
        rejected = e.status in _REJECTED or e.reason in ("not_leader", "stopping", "feature_level", "second_cluster", *FORGOTTEN)
        details = message.get("details")
        raise Failure(e, uncertain=not rejected, stay=isinstance(details, dict) and details.get("retry") == "here")
    if response.reason == "forming":  # a member answers in plain text until it has an API
        raise Failure(errors.UnavailableError(f"the server at {member} is starting, and waits for its cluster"), uncertain=True)
    raise of_proxy(member, response.status, response.body, retry_after)


def of_proxy(member: Member, status: int, body: bytes = b"", retry_after: float = 0.0) -> Failure:
    """Classify a response that is not from the API, by its status."""
    excerpt = " ".join(re.sub(r"<[^>]*>", " ", body[:1000].decode("utf-8", "replace")).split())[:200]
    text = f"{member} returned HTTP {status}, which is not a Rowlock response" + (f": {excerpt}" if excerpt else "")
    if status == 400 and re.search("to an HTTPS server|sent to HTTPS port", excerpt):
        text = f"the server at {member} requires TLS: {member.advice.turn_on_tls}"
        return Failure(errors.DeniedError(text), setup=True)
    if status == 413:
        return Failure(errors.InvalidError(f"the request is too large for the proxy: {text}", reason="too_large"))
    if status in (401, 403, 407):
        return Failure(errors.DeniedError(text))
    if status in (408, 425, 429):
        return Failure(errors.UnavailableError(text, retry_after=retry_after))
    if status < 300 or status >= 499:
        return Failure(errors.UnavailableError(text, retry_after=retry_after), uncertain=True)
    if status < 400 or status in (404, 405, 421):
        return Failure(errors.InvalidError(f"{text}. {member.advice.check_address}"), setup=True)
    return Failure(errors.InvalidError(text))


def of_network(member: Member, e: BaseException, *, connected: bool, sent: bool = False) -> Failure:
    """Classify an attempt that got no complete response."""
    advice = member.advice
    if isinstance(e, NotHTTPError):
        text = f"{member} does not speak HTTP: is that the gRPC port? {advice.set_port}"
        return Failure(errors.InvalidError(text), setup=True)
    if isinstance(e, ssl.SSLCertVerificationError):
        text = f"the certificate of {member} isn't trusted ({e.verify_message}): name its authority in {advice.authority_settings}"
        return Failure(errors.DeniedError(text), setup=True)
    if re.search("CERTIFICATE_REQUIRED|BAD_CERTIFICATE|UNKNOWN_CA|CERTIFICATE_EXPIRED", str(e)):
        text = f"the server at {member} requires a valid client certificate: pass {advice.certificate_settings}"
        return Failure(errors.DeniedError(text), setup=True)
    if re.search("WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE", str(e)) and not connected:
        return Failure(errors.DeniedError(f"the server at {member} does not use TLS: {advice.turn_off_tls}"), setup=True)
    if tunnel := re.match(r"Tunnel connection failed: (\d+)", str(e)):
        return of_tunnel(member, int(tunnel[1]))
    cause = "timed out" if isinstance(e, TimeoutError) else (getattr(e, "strerror", None) or str(e) or type(e).__name__).lower()
    if not connected:
        return Failure(errors.UnavailableError(f"no server at {member} ({cause})", reason="unreachable"))
    return Failure(errors.UnavailableError(f"no response from {member} ({cause})"), uncertain=sent)


def of_tunnel(member: Member, status: int) -> Failure:
    """Classify a forward proxy's refusal to connect."""
    kind = errors.DeniedError if status in (401, 403, 407) else errors.UnavailableError
    return Failure(kind(f"no tunnel to {member}: the proxy returned HTTP {status}"))
