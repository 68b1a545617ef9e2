"""What a failed request means for its call, as the transport policy in sdk/conformance/README.md specifies.

`_responses` and `_network_errors` make a `Failure` of each attempt that fails, and `_retry` acts on it.
"""

from __future__ import annotations

import enum

from rowlock import errors

FORGOTTEN = frozenset({"restored", "unknown_producer", "sequence_forgotten"})
"""The reasons which mean that the servers no longer know whether they applied an earlier attempt."""


class Proof(enum.Enum):
    """What a server's error proves about the attempts of a call."""

    NOTHING = enum.auto()
    """This attempt may have been applied."""
    NOT_THIS_ATTEMPT = enum.auto()
    """This attempt was turned away before the servers looked for earlier ones."""
    NO_ATTEMPT = enum.auto()
    """No attempt was applied, or the servers would have replayed its response."""


_PROOF_BY_STATUS = {
    "INVALID_ARGUMENT": Proof.NO_ATTEMPT,
    "NOT_FOUND": Proof.NO_ATTEMPT,
    "ALREADY_EXISTS": Proof.NO_ATTEMPT,
    "OUT_OF_RANGE": Proof.NO_ATTEMPT,
    "FAILED_PRECONDITION": Proof.NO_ATTEMPT,
    "RESOURCE_EXHAUSTED": Proof.NOT_THIS_ATTEMPT,
    "PERMISSION_DENIED": Proof.NOT_THIS_ATTEMPT,
    "UNAUTHENTICATED": Proof.NOT_THIS_ATTEMPT,
    "UNIMPLEMENTED": Proof.NOT_THIS_ATTEMPT,
}

_NOT_PROPOSED = frozenset({"not_leader", "stopping", "feature_level", "second_cluster"})
"""The reasons with which a server turns a request away, whatever the status."""

_INTERRUPTED = frozenset({"ABORTED", "CANCELLED"})
"""The statuses of a request that was given up on its way, through no fault of its own."""

_LASTING_SHORTAGES = frozenset({"no_space", "no_memory"})
"""The reasons of a shortage that outlasts a call, although the servers suggest a delay."""

_MISADDRESSED = frozenset({"no_such_method", "unknown_session"})
"""The reasons of an invalid request whose content may be fine."""


class Remedy(enum.Enum):
    """What may make the next attempt succeed."""

    USUAL = enum.auto()
    """The error decides: a call leaves a server that is unavailable."""
    SAME_SERVER = enum.auto()
    """The server has asked for a retry at its own address."""
    OTHER_SETTINGS = enum.auto()
    """The address or the TLS settings look wrong. That is permanent unless the client has reached a server before."""


class Failure(Exception):
    """A failed attempt. `uncertain` means that its request may have been applied."""

    def __init__(self, error: errors.RowlockError, *, uncertain: bool = False, remedy: Remedy = Remedy.USUAL) -> None:
        super().__init__(error)
        self.error = error
        self.uncertain = uncertain
        self.remedy = remedy


def proof_of(error: errors.RowlockError) -> Proof:
    """Return what a server's error proves."""
    if error.reason in FORGOTTEN:
        return Proof.NOT_THIS_ATTEMPT
    if proof := _PROOF_BY_STATUS.get(error.status):
        return proof
    return Proof.NOT_THIS_ATTEMPT if error.reason in _NOT_PROPOSED else Proof.NOTHING


def is_retryable(error: errors.RowlockError) -> bool:
    """Report whether the same request may succeed later."""
    if isinstance(error, errors.UnavailableError) or error.status in _INTERRUPTED:
        return True
    is_throttled = error.status == "RESOURCE_EXHAUSTED" and error.retry_after > 0
    return is_throttled and error.reason not in _LASTING_SHORTAGES


def is_unacceptable(error: errors.RowlockError) -> bool:
    """Report whether a request was refused for its content: it is malformed, or too large for the server or a proxy."""
    is_malformed = error.status == "INVALID_ARGUMENT" and error.reason not in _MISADDRESSED
    return is_malformed or error.reason == "too_large"
