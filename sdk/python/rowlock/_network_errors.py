"""Classifies an attempt that got no complete response."""

from __future__ import annotations

import http.client
import re
import ssl

from rowlock import errors
from rowlock._failures import Failure, Remedy
from rowlock._member import Member
from rowlock._responses import of_tunnel
from rowlock._wire import NotHTTPError

NETWORK_ERRORS = (OSError, http.client.HTTPException, NotHTTPError)
"""What a blocking connection raises."""

# OpenSSL and `http.client` state these causes only in the text of an error.
_rejects_certificate = re.compile("CERTIFICATE_REQUIRED|BAD_CERTIFICATE|UNKNOWN_CA|CERTIFICATE_EXPIRED").search
_lacks_tls = re.compile("WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE").search
_refuses_tunnel = re.compile(r"Tunnel connection failed: (?P<status>\d+)").match


def of_connect(member: Member, cause: BaseException) -> Failure:
    """Classify an error that has prevented a connection."""
    if error := _wrong_settings(member, cause):
        return Failure(error, remedy=Remedy.OTHER_SETTINGS)
    if _lacks_tls(str(cause)):
        error = errors.DeniedError(f"the server at {member} does not use TLS: {member.advice.turn_off_tls}")
        return Failure(error, remedy=Remedy.OTHER_SETTINGS)
    if refusal := _refuses_tunnel(str(cause)):
        return of_tunnel(member, int(refusal["status"]))
    return Failure(errors.UnavailableError(f"no server at {member} ({_describe(cause)})", reason="unreachable"))


def of_request(member: Member, cause: BaseException, *, sent: bool) -> Failure:
    """Classify an error on an open connection. `sent` means that the whole request may have been written."""
    if error := _wrong_settings(member, cause):
        return Failure(error, remedy=Remedy.OTHER_SETTINGS)
    return Failure(errors.UnavailableError(f"no response from {member} ({_describe(cause)})"), uncertain=sent)


def _wrong_settings(member: Member, cause: BaseException) -> errors.RowlockError | None:
    """Recognize the mistakes that can show at any time. With TLS 1.3, a server rejects a certificate after the handshake."""
    advice = member.advice
    if isinstance(cause, NotHTTPError):
        return errors.InvalidError(f"{member} does not speak HTTP: is that the gRPC port? {advice.set_port}")
    if isinstance(cause, ssl.SSLCertVerificationError):
        problem = f"the certificate of {member} isn't trusted ({cause.verify_message})"
        return errors.DeniedError(f"{problem}: name its authority in {advice.authority_settings}")
    if _rejects_certificate(str(cause)):
        return errors.DeniedError(f"the server at {member} requires a valid client certificate: pass {advice.certificate_settings}")
    return None


def _describe(cause: BaseException) -> str:
    if isinstance(cause, TimeoutError):
        return "timed out"
    text = getattr(cause, "strerror", None) or str(cause) or type(cause).__name__
    return text.lower()
