"""A worker's session on the servers: the threads that lease tasks, deliver outcomes and send heartbeats."""

from __future__ import annotations

import logging
import threading
import time
import uuid
from collections.abc import Callable

from rowlock import _text, errors
from rowlock._failures import is_unacceptable
from rowlock._http import Message
from rowlock._worker.exchange import Exchange
from rowlock._worker.executor import Settings
from rowlock._worker.heartbeat_process import HeartbeatProcess
from rowlock._worker.heartbeats import Heartbeats, Surroundings
from rowlock._worker.held import Held, Progress
from rowlock._worker.lease import Ended, Lease
from rowlock._worker.requests import Request, Requests
from rowlock.running import now

log = logging.getLogger("rowlock.worker")

# Times are in seconds.
LEASE_WAIT = 20.0  # for which a long poll waits for tasks
EMPTY_INTERVAL = 0.2  # between the polls of a worker that exits when its queues are empty
RETRY_PAUSE = 1.0  # after an error that the transport does not retry
CLOSE_TIMEOUT = 2.0  # a session that is not closed in this time expires instead

SENDERS = 2  # threads that make exchanges: one may be in a long poll

# The parts of the error for a refused outcome, in bytes. Together they stay within the servers' 4 KiB.
MAX_ORIGINAL_ERROR = 3000
MAX_REFUSAL = 1024


class Session:
    """One server session, from opening to closing or expiry. Its public methods are for the loop.

    One thread opens it and sends the heartbeats. Two more exchange outcomes for tasks, and outcomes that accumulate while both
    are busy form the next batch.

    `supervised` says that this process survives a handler that crashes. `helper` reports the crash if it does not.
    """

    def __init__(self, worker: Surroundings, settings: Settings, *, supervised: bool, helper: HeartbeatProcess | None) -> None:
        self._client = worker.client
        self._post = worker.loop.post
        self._listener = worker.listener
        self._settings = settings
        self._helper = helper
        self._is_guarded = supervised or helper is not None

        self._id = ""  # empty until the servers have opened the session
        self._ttl = 0.0
        self._exchange = Exchange(worker.client)
        self._requests = Requests()
        self._held = Held(helper)
        self._heartbeats = Heartbeats(worker, self._exchange, self._held, on_expired=self._expire)
        self._start_thread(self._open_and_renew, "rowlock-heartbeat")

    @property
    def closed(self) -> bool:
        """Whether it has ended, for any reason."""
        return self._requests.is_closed

    @property
    def is_busy(self) -> bool:
        """Whether outcomes are on their way to the servers, or leases on theirs to the listener."""
        return bool(self._requests.undelivered) or self._requests.has_unseen

    def mark_seen(self, count: int) -> None:
        """Count leases that the listener has received."""
        self._requests.mark_seen(count)

    def update(self, outcomes: list[Ended], wanted: int = 0, wanted_by_poll: int = 0) -> None:
        """Queue outcomes, and ask for `wanted` leases beyond those that the listener has seen.

        A long poll asks only for `wanted_by_poll`. It cannot be lowered later, so it could get returned tasks straight back.
        """
        self._requests.update(outcomes, wanted, wanted_by_poll)

    def request_start(self, lease: Lease) -> None:
        """Report a start in advance and at once. The listener then gets `on_confirmed`, or `on_revoked` if the lease has ended."""
        lease.report_start()
        self._heartbeats.request_at_once()

    def mark_started(self, lease: Lease) -> None:
        """Report with the next heartbeat that the handler runs, so that a death of the worker counts against the task."""
        lease.report_start()
        if self._helper is not None:
            self._helper.hold(lease.token, lease.task_id)
        self._heartbeats.request()

    def set_progress(self, lease: Lease, percent: int, message: str) -> None:
        """Send progress with the next heartbeat."""
        self._held.set_progress(lease, Progress(percent, message))
        self._heartbeats.request()

    def stop_leasing(self) -> None:
        """Lease no more tasks."""
        self._requests.stop_leasing()
        self._exchange.stop_leasing()

    def close(self) -> None:
        """End the session. The servers release the tasks that are still leased."""
        if self.closed:
            return
        if count := self._requests.undelivered:
            log.warning("%d outcomes could not be delivered: their tasks will run again", count)
        self._stop_threads()

        has_unreported_death = any(lease.given_up for lease in self._held.all())
        if not self._id or has_unreported_death:  # only the expiry of the session counts that death
            return
        try:
            self._client.call("DELETE", f"/v1/sessions/{self._id}", retry_for=CLOSE_TIMEOUT)
        except errors.RowlockError as e:
            log.warning("could not close the session, which expires in %g s: %s", self._ttl, e)

    # The threads

    def _start_thread(self, target: Callable[[], None], name: str) -> None:
        """Run a function in a thread. Its failure ends the session and the worker."""

        def run() -> None:
            try:
                target()
            except Exception as e:
                if not self.closed:
                    self._post(self._listener.on_error, e)
                    self._stop_threads()

        threading.Thread(target=run, name=name, daemon=True).start()

    def _stop_threads(self) -> None:
        self._requests.close()
        self._heartbeats.stop()
        self._exchange.close()

    def _open_and_renew(self) -> None:
        response = self._exchange.call("/v1/sessions", {"worker": self._settings.info, "request_id": uuid.uuid4().hex})
        self._id = str(response["session_id"])
        self._ttl = float(response["ttl_seconds"])
        self._heartbeats.begin(self._id, self._ttl)
        if self._helper is not None:
            self._helper.use_session(self._id, self._ttl)
        self._post(self._listener.on_open)

        for _ in range(SENDERS):
            self._start_thread(self._send_requests, "rowlock-exchange")
        self._heartbeats.run()

    def _expire(self) -> None:
        """Handle the end of the session on the servers."""
        if self.closed:
            return
        self._stop_threads()
        for lease in self._held.all():
            self._heartbeats.revoke(lease, "lease_lost")
        log.warning("the session of this worker has ended on the servers: opening a new one")
        self._post(self._listener.on_retired, self)

    # Exchanges

    def _send_requests(self) -> None:
        while (request := self._requests.take()) is not None:
            self._perform(request)
            del request  # an idle thread must not keep payloads alive

    def _perform(self, request: Request) -> None:
        leases: list[Lease] = []
        try:
            leases = self._send(request)
        except errors.RowlockError as e:
            self._recover(request, e)
        finally:
            self._requests.settle(request, len(leases))
        if leases or not self._requests.is_leasing:  # a stopping worker waits for the answers to its outcomes
            self._post(self._listener.on_leases, self, leases)

    def _recover(self, request: Request, error: errors.RowlockError) -> None:
        """Handle a request that has failed, or raise its error if no retry can help."""
        if error.reason == "unknown_session":
            self._expire()
            return

        is_unwanted = self.closed or not (request.outcomes or self._requests.is_leasing)
        if is_unwanted and isinstance(error, errors.ClosedError):  # this worker has cancelled it
            return
        if isinstance(error, (errors.ClosedError, errors.DeniedError, errors.InvalidError)):
            raise error

        log.warning("request failed, retrying: %s", error)
        time.sleep(RETRY_PAUSE)
        self._requests.resend(request.outcomes)

    def _send(self, request: Request) -> list[Lease]:
        """Make an exchange, and return the new leases."""
        outcomes = [outcome for _, outcome in request.outcomes]
        if any("snoozed_seconds" in outcome for outcome in outcomes):
            self._heartbeats.send(only_with_progress=True)  # a snoozed task shows its last progress as the reason for waiting

        wait = 0.0 if outcomes or self._settings.until_empty else LEASE_WAIT
        requested_at = now()
        reply = self._exchange.send(self._id, outcomes, request.max_tasks, wait)
        self._settle_outcomes(request.outcomes, reply.refused)
        leases = self._hold(reply.tasks, requested_at)

        if reply.drain:
            self._requests.stop_leasing()
            self._post(self._listener.on_drain)
        self._report_risky_starts(leases)
        if self._settings.until_empty and not outcomes and not leases:
            self._check_if_empty()
        return leases

    def _settle_outcomes(self, outcomes: list[Ended], refused: dict[str, errors.RowlockError]) -> None:
        """Drop the leases whose outcomes have been answered. An unacceptable outcome is replaced by a permanent failure."""
        answered = []
        failures = []
        for lease, outcome in outcomes:
            error = refused.get(lease.token)
            if error is not None:
                self._post(self._listener.on_refused, lease, outcome, error)
            if error is not None and is_unacceptable(error) and not _is_permanent_failure(outcome):
                failures.append((lease, lease.outcome(failed=_failure_for_refusal(outcome, error))))
            else:
                answered.append(lease)

        self._held.drop(answered)
        if failures:
            self._requests.resend(failures)

    def _hold(self, tasks: list[Message], requested_at: float) -> list[Lease]:
        received_at = now()
        leases = [Lease(self, task, requested_at=requested_at, received_at=received_at) for task in tasks]
        for displaced in self._held.add(leases):
            self._heartbeats.revoke(displaced, "lease_lost")
        return leases

    def _report_risky_starts(self, leases: list[Lease]) -> None:
        """Report starts in advance where no other process could report a handler that crashes its own immediately.

        That process may die with the handler's, as in a container, so redelivered tasks are always reported. A task that allows
        one death is reported only when it has a slot, because it could not run again; see `request_start`.
        """
        risky = [lease for lease in leases if (lease.is_redelivered or not self._is_guarded) and not lease.allows_one_death]
        for lease in risky:
            lease.report_start()
        if risky:
            self._heartbeats.send()

    def _check_if_empty(self) -> None:
        """Tell the listener if no task is left for this worker, and pause before the next poll."""
        if not self._held:
            worker = self._client.call("GET", f"/v1/workers/{self._id}")
            if not worker.get("has_backlog"):
                self._post(self._listener.on_empty)
        time.sleep(EMPTY_INTERVAL)


def _is_permanent_failure(outcome: Message) -> bool:
    return bool(outcome.get("failed", {}).get("permanent"))


def _failure_for_refusal(outcome: Message, error: errors.RowlockError) -> Message:
    """Return the failure of a task whose outcome is unacceptable. It keeps the handler's error."""
    failure = outcome.get("failed", {})
    original = _text.truncate(failure.get("message", ""), MAX_ORIGINAL_ERROR)
    refusal = _text.truncate(f"the outcome was refused: {error}", MAX_REFUSAL)

    replacement = {"message": f"{original}\n{refusal}" if original else refusal, "permanent": True}
    if "detail" in failure:
        replacement["detail"] = failure["detail"]
    return replacement
