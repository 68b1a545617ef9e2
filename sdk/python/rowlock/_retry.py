"""Decides where and when a call is retried. It does no I/O, so blocking and asyncio calls share it."""

from __future__ import annotations

import logging
import math
import random
import time

from rowlock import errors
from rowlock._failures import Failure, Proof, Remedy, is_retryable, proof_of
from rowlock._member import SUSPECT_AFTER, URGENT_SUSPECT_AFTER, Member
from rowlock._wire import CONNECT_TIMEOUT, TICK

log = logging.getLogger("rowlock")

# Times are in seconds.
FIRST_PAUSE = 0.02
LONGEST_PAUSE = 0.25
LONGEST_PROXY_PAUSE = 5.0  # a maintenance page may ask for hours
AVOID_SILENT = 5.0  # for which failover skips a silent member

# However small `retry_for` is, a healthy server gets this long to respond.
SHORTEST_CALL = 1.0
SHORTEST_ATTEMPT = 0.25

# Between two checks of an attempt. After a longer gap, this program may not have been able to read a response.
LONGEST_GAP = 2 * TICK
LONGEST_COUNTED_GAP = 1.25 * TICK

_random = random.SystemRandom()  # forked processes would share the state of the default generator


def backoff(failures: int) -> float:
    """Return the pause after a number of earlier failures, with jitter so that clients do not return together."""
    return min(FIRST_PAUSE * 2.0 ** min(failures, 30), LONGEST_PAUSE) * _random.uniform(0.5, 1)


def requested_pause(error: errors.RowlockError) -> float:
    """Return the pause that a response asks for. Only a server's is unlimited."""
    return error.retry_after if error.status else min(error.retry_after, LONGEST_PROXY_PAUSE)


class Route:
    """The members of a cluster, and the one that calls go to."""

    def __init__(self, members: list[Member]) -> None:
        self.members = members
        self.current = members[0]
        self.reached_at = -math.inf
        """When a server last handled a request."""
        self.failures = 0
        """The number of attempts since then that found no available server."""
        self._warned = False

    def reached(self, member: Member) -> None:
        """Record that a server handled a request."""
        self.reached_at = time.monotonic()
        member.heard_at = self.reached_at
        self.failures = 0
        if self._warned:
            self._warned = False
            log.warning("%s is reachable again", member)

    def leave(self, member: Member) -> None:
        """Fail over, unless another call already has."""
        self.failures += 1
        if self.current is member:
            after = self.members.index(member) + 1
            candidates = self.members[after:] + self.members[:after]
            recently = time.monotonic() - AVOID_SILENT
            self.current = next((m for m in candidates if m.silent_at < recently), candidates[0])

    def warn(self, error: errors.RowlockError, retry_for: float) -> None:
        """Log an outage once, so that the program does not just seem to hang."""
        if not self._warned and self.failures > len(self.members):
            self._warned = True
            log.warning("%s; retrying%s", error, f" for {retry_for:g} s" if retry_for < 1e6 else "")


class _Silence:
    """Decides when an urgent write leaves a server that does not answer: it probes the server, and allows the probe some time.

    It counts only the time in which this program has run, and so could have read a response.
    """

    def __init__(self, member: Member, suspect_after: float, began_at: float) -> None:
        self._member = member
        self._suspect_after = suspect_after
        self._checked_at = began_at
        self._length = 0.0
        self._length_at_probe = math.inf

    def limit(self) -> float:
        """Return the longest silence that is tolerated."""
        return self._suspect_after + self._member.urgent_timeout()

    def is_too_long(self) -> bool:
        """Measure the silence since the last call, which was about a TICK ago. Start a probe when one is due."""
        now = time.monotonic()
        gap = now - self._checked_at
        if gap < LONGEST_GAP:
            self._length += min(gap, LONGEST_COUNTED_GAP)
        if self._member.heard_at > self._checked_at:  # it has answered a probe or another call
            self._length = min(self._length, now - self._member.heard_at)
            self._length_at_probe = math.inf
        self._checked_at = now

        if self._length >= self._suspect_after:
            self._length_at_probe = min(self._length_at_probe, self._length)
            self._member.start_probe()
        return self._length >= self._length_at_probe + self._member.urgent_timeout()


class Call:
    """The attempts of one call. Each starts with `begin`, and if it does not succeed, ends with `failed`.

    `writes` means that the request changes something. `wait` is how long the server may hold it.

    Invariant: a call that gives up raises `UnknownOutcomeError` exactly if one of its attempts may have been applied.
    """

    def __init__(self, route: Route, *, writes: bool, retry_for: float, attempt_timeout: float, wait: float) -> None:
        self._route = route
        self._writes = writes
        self._retry_for = retry_for
        self._attempt_timeout = attempt_timeout
        self._wait = wait

        self._began_at = time.monotonic()  # from when `retry_for` counts
        self._failures = 0
        self._uncertain: set[Member] = set()  # where an attempt may have been applied
        self._misconfigured: set[Member] = set()

        # The current attempt
        self.member = route.current
        self.sent_at = self._began_at
        self.expires_at = self._began_at
        self._silence: _Silence | None = None  # only an urgent write has one

    def begin(self) -> Member:
        """Start an attempt, and return where it goes."""
        self.member = self._route.current
        self.sent_at = time.monotonic()

        timeout = self._attempt_timeout
        if self._retry_for > 0:
            left = self._began_at + max(self._retry_for, SHORTEST_CALL) - self.sent_at
            timeout = min(timeout, max(left, SHORTEST_ATTEMPT))
        self.expires_at = self.sent_at + timeout + self._wait

        self._silence = None
        if self._is_urgent():
            suspect_after = SUSPECT_AFTER if self._wait else URGENT_SUSPECT_AFTER  # silence is normal during a long poll
            self._silence = _Silence(self.member, suspect_after, self.sent_at)
        return self.member

    def _is_urgent(self) -> bool:
        """Report whether this is a write that has another server to go to, and whose server is known to answer."""
        has_alternative = len(self._route.members) > 1 and self._retry_for > 0
        return has_alternative and self._writes and self.member.heard_at > -math.inf

    def check(self) -> None:
        """Raise if the attempt has timed out or its server is silent."""
        if time.monotonic() >= self.expires_at:
            raise TimeoutError
        if self.member.is_silent(self.sent_at) or (self._silence is not None and self._silence.is_too_long()):
            raise ConnectionAbortedError("it does not respond to health checks")

    def connect_timeout(self) -> float:
        """Return the timeout of a blocking connect, during which `check` is not called."""
        left = max(self.expires_at - time.monotonic(), TICK)
        tolerated = math.inf if self._silence is None else self._silence.limit()
        return min(CONNECT_TIMEOUT, tolerated, left)

    def extend(self, timeout: float) -> None:
        """Give the current attempt a new timeout from now, as for the next event of a stream."""
        self.sent_at = time.monotonic()
        self.expires_at = self.sent_at + timeout

    def restart(self) -> None:
        """Count `retry_for` from now."""
        self._began_at = time.monotonic()

    def doubt(self) -> None:
        """Record that the current attempt may have been applied."""
        if self._writes:
            self._uncertain.add(self.member)

    def failed(self, failure: Failure) -> float:
        """Return the pause before the next attempt, or raise the call's error."""
        self._update_doubts(failure)
        if failure.remedy is Remedy.OTHER_SETTINGS:
            error, may_retry = self._leave_misconfigured(failure.error)
        else:
            error = failure.error
            may_retry = is_retryable(error)
            self._update_route(failure)
        if not may_retry:
            raise self.error(error) from None

        if self._wait and self.member.heard_at > self.sent_at + SHORTEST_CALL:
            self._began_at = self.member.heard_at  # waiting at a healthy server does not count
        left = self._began_at + self._retry_for - time.monotonic()
        pause = self._next_pause(error, left)
        if pause > left:
            raise self.error(error) from None
        self._route.warn(error, self._retry_for)
        return pause

    def _update_doubts(self, failure: Failure) -> None:
        if failure.uncertain:
            self.doubt()
        elif proof_of(failure.error) is Proof.NO_ATTEMPT:
            self._uncertain.clear()
        elif failure.error.reason == "too_large":
            self._uncertain.discard(self.member)  # its earlier attempts were just as large

    def _update_route(self, failure: Failure) -> None:
        if isinstance(failure.error, errors.UnavailableError) and failure.remedy is not Remedy.SAME_SERVER:
            self._route.leave(self.member)
        elif failure.error.status:  # it comes from a server
            self._route.reached(self.member)

    def _leave_misconfigured(self, error: errors.RowlockError) -> tuple[errors.RowlockError, bool]:
        """Leave an address whose settings look wrong. Return the attempt's error, and whether another attempt may succeed."""
        self._route.leave(self.member)
        if self._route.reached_at > -math.inf:  # the settings have worked, so a proxy is being reconfigured
            return errors.UnavailableError(str(error)), True
        self._misconfigured.add(self.member)
        return error, len(self._misconfigured) < len(self._route.members)

    def _next_pause(self, error: errors.RowlockError, left: float) -> float:
        """Count a failure, and return the pause after it. `left` is the time for which the call may still retry."""
        pause = backoff(self._failures)
        self._failures += 1
        if error.status:
            return max(pause, requested_pause(error))
        has_tried_all = self._failures % len(self._route.members) == 0
        if has_tried_all:  # a proxy speaks only for its own address
            return max(pause, min(requested_pause(error), left / 2))
        return pause

    def error(self, last: errors.RowlockError) -> errors.RowlockError:
        """Return the error with which the call ends."""
        is_unreachable = last.reason == "unreachable"
        if not self._uncertain and not is_unreachable:
            return last
        text = str(last)
        if is_unreachable:
            text += f": start a server with 'rowlock dev', or {self.member.advice.set_address}"
        kind = errors.UnknownOutcomeError if self._uncertain else type(last)
        return kind(text, status=last.status, reason=last.reason, retry_after=last.retry_after)
