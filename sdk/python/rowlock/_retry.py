"""Decides where and when a call is retried. It does no I/O, so blocking and asyncio calls share it."""

from __future__ import annotations

import logging
import math
import random
import time

from rowlock import errors
from rowlock._failures import Failure, is_final, is_retryable
from rowlock._member import SUSPECT_AFTER, URGENT_SUSPECT_AFTER, Member
from rowlock._wire import CONNECT_TIMEOUT, TICK

log = logging.getLogger("rowlock")

FIRST_PAUSE, LONGEST_PAUSE = 0.02, 0.25
LONGEST_PROXY_PAUSE = 5.0  # a maintenance page may ask for hours
SHORTEST_CALL, SHORTEST_ATTEMPT = 1.0, 0.25  # however small retry_for is, a healthy server gets time to respond
AVOID_SILENT = 5.0  # seconds for which failover skips a silent member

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
        member.heard_at = self.reached_at = time.monotonic()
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


class Call:
    """The attempts of one call. `wait` is how long the server may hold a request."""

    def __init__(self, route: Route, method: str, retry_for: float, attempt_timeout: float, wait: float) -> None:
        self._route, self._retry_for, self._attempt_timeout, self._wait = route, retry_for, attempt_timeout, wait
        self._writes = method != "GET"
        self._start = time.monotonic()
        self._failures = 0
        self._uncertain: set[Member] = set()  # where an attempt may have been applied
        self._misconfigured: set[Member] = set()
        self.member = route.current
        """Where the current attempt goes."""
        self.sent_at = self.expires_at = self._checked_at = self._start
        self._may_leave = self._writes and retry_for > 0 and len(route.members) > 1
        self._suspect_after = SUSPECT_AFTER if wait else URGENT_SUSPECT_AFTER  # silence is normal during a long poll
        self._urgent = False
        self._silence = 0.0  # of the current attempt's server, while this program ran
        self._suspected = math.inf  # the silence at which a probe was started

    def begin(self) -> Member:
        """Start an attempt."""
        self.member = self._route.current
        now = self.sent_at = self._checked_at = time.monotonic()
        self._urgent = self._may_leave and self.member.heard_at > -math.inf
        self._silence, self._suspected = 0.0, math.inf
        timeout = self._attempt_timeout
        if self._retry_for > 0:
            timeout = min(timeout, max(self._start + max(self._retry_for, SHORTEST_CALL) - now, SHORTEST_ATTEMPT))
        self.expires_at = now + timeout + self._wait
        return self.member

    def check(self) -> None:
        """Raise if the attempt has timed out or its server is silent."""
        if time.monotonic() >= self.expires_at:
            raise TimeoutError
        if self.member.is_silent(self.sent_at) or (self._urgent and self._is_overdue()):
            raise ConnectionAbortedError("it does not respond to health checks")

    def _is_overdue(self) -> bool:
        """Report whether an urgent write should leave its server. Starts a probe when one is due."""
        now, member = time.monotonic(), self.member
        if now - self._checked_at < 2 * TICK:  # after a longer gap, this program may not have been able to read a response
            self._silence += min(now - self._checked_at, 1.25 * TICK)
        if member.heard_at > self._checked_at:
            self._silence, self._suspected = min(self._silence, now - member.heard_at), math.inf
        self._checked_at = now
        if self._silence >= self._suspect_after:
            self._suspected = min(self._suspected, self._silence)
            member.start_probe()
        return self._silence >= self._suspected + member.urgent_timeout()

    def connect_timeout(self) -> float:
        """Return the timeout of a blocking connect, during which `check` is not called."""
        limit = self._suspect_after + self.member.urgent_timeout() if self._urgent else CONNECT_TIMEOUT
        return min(limit, CONNECT_TIMEOUT, max(self.expires_at - time.monotonic(), TICK))

    def restart(self) -> None:
        """Count `retry_for` from now."""
        self._start = time.monotonic()

    def doubt(self) -> None:
        """Record that the current attempt may have been applied."""
        if self._writes:
            self._uncertain.add(self.member)

    def failed(self, failure: Failure) -> float:
        """Return the pause before the next attempt, or raise the call's error."""
        route, member, error = self._route, self.member, failure.error
        if failure.uncertain:
            self.doubt()
        elif is_final(error):
            self._uncertain.clear()
        elif error.reason == "too_large":
            self._uncertain.discard(member)  # its earlier attempts were just as large

        if failure.setup and route.reached_at > -math.inf:
            error = errors.UnavailableError(str(error))  # the settings have worked, so a proxy is being reconfigured
        elif failure.setup:
            self._misconfigured.add(member)
        if failure.setup or (isinstance(error, errors.UnavailableError) and not failure.stay):
            route.leave(member)
        elif error.status:
            route.reached(member)
        if not is_retryable(error) and not (failure.setup and len(self._misconfigured) < len(route.members)):
            raise self.error(error) from None

        if self._wait and member.heard_at > self.sent_at + SHORTEST_CALL:
            self._start = member.heard_at  # waiting at a healthy server does not count
        remaining = self._start + self._retry_for - time.monotonic()
        pause = backoff(self._failures)
        self._failures += 1
        if error.status:
            pause = max(pause, requested_pause(error))
        elif self._failures % len(route.members) == 0:  # a proxy speaks only for its own address
            pause = max(pause, min(requested_pause(error), remaining / 2))
        if pause > remaining:
            raise self.error(error) from None
        route.warn(error, self._retry_for)
        return pause

    def error(self, last: errors.RowlockError) -> errors.RowlockError:
        """Return the error with which the call ends."""
        if not self._uncertain and last.reason != "unreachable":
            return last
        text = str(last)
        if last.reason == "unreachable":
            text += f": start a server with 'rowlock dev', or {self.member.advice.set_address}"
        kind = errors.UnknownOutcomeError if self._uncertain else type(last)
        return kind(text, status=last.status, reason=last.reason, retry_after=last.retry_after)
