"""A session's heartbeats. They renew its leases, and bring back what has happened to them on the servers."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass

from rowlock import errors
from rowlock._http import Message
from rowlock._worker import running_steps
from rowlock._worker.exchange import Exchange
from rowlock._worker.held import Held, Progress
from rowlock._worker.lease import Cause, Lease, Start
from rowlock._worker.listener import Listener
from rowlock._worker.loop import Loop
from rowlock._worker.step_board import Step
from rowlock.client import Client
from rowlock.running import now

log = logging.getLogger("rowlock.worker")

# Times are in seconds.
BUSY_INTERVAL = 1.0  # the longest while leases are held, because cancellations arrive with heartbeats
MIN_INTERVAL = 0.1  # unless a task waits for the heartbeat

_CAUSES: dict[str, Cause] = {"cancelled": "cancelled", "timeout": "timeout", "reset": "lease_lost"}  # by a revocation's reason


@dataclass(frozen=True, kw_only=True)
class Surroundings:
    """What the sessions of a worker need of it."""

    client: Client
    loop: Loop
    listener: Listener
    """Its methods are posted to the loop."""
    read_steps: Callable[[], list[Step]]
    """Returns the oldest running step of each handler, in any thread."""


class Heartbeats:
    """Sends the heartbeats of one session: periodically in `run`, and on demand in any other thread.

    `on_expired` is called when the servers no longer know the session.

    Invariant: at most one heartbeat is in flight, so that progress arrives in order.
    """

    def __init__(self, worker: Surroundings, exchange: Exchange, held: Held, on_expired: Callable[[], None]) -> None:
        self._worker = worker
        self._exchange = exchange
        self._held = held
        self._on_expired = on_expired

        self._path = ""
        self._ttl = 0.0
        self._renewed_at = 0.0
        self._sending = threading.Lock()
        self._due = threading.Event()
        self._awaited = threading.Event()  # a task cannot start until the next heartbeat
        self._stopped = False

    def begin(self, session_id: str, ttl: float) -> None:
        """Name the session that the servers have just opened. It must precede `run` and `send`."""
        self._path = f"/v1/sessions/{session_id}:heartbeat"
        self._ttl = ttl
        self._renewed_at = now()

    def run(self) -> None:
        """Send heartbeats until `stop`."""
        idle_interval = self._ttl / 4
        sent_at = now()
        while not self._stopped:
            is_requested = self._due.wait(min(idle_interval, BUSY_INTERVAL))
            self._due.clear()
            self._awaited.clear()
            if is_requested or self._held or now() - sent_at >= idle_interval:
                sent_at = now()
                self.send()
                self._awaited.wait(MIN_INTERVAL)

    def stop(self) -> None:
        """Make `run` return."""
        self._stopped = True
        self._due.set()

    def request(self) -> None:
        """Have `run` send a heartbeat within MIN_INTERVAL."""
        if not self._due.is_set():  # setting it takes a lock, and this is called for every task
            self._due.set()

    def request_at_once(self) -> None:
        """Have `run` send a heartbeat without waiting for MIN_INTERVAL."""
        self._awaited.set()
        self._due.set()

    def send(self, *, only_with_progress: bool = False) -> None:
        """Send a heartbeat in this thread. If none has succeeded for the session's TTL, stop all handlers."""
        try:
            with self._sending:
                if self._held.has_progress or not only_with_progress:
                    self._beat()
        except errors.RowlockError as e:
            if e.reason == "unknown_session":
                self._on_expired()
            elif not self._stopped and now() - self._renewed_at > self._ttl:
                self._give_up()

    def revoke(self, lease: Lease, cause: Cause) -> None:
        """Stop renewing a lease, and have its handler stopped."""
        self._held.drop([lease])
        self._worker.loop.post(self._worker.listener.on_revoked, lease, cause)

    def _give_up(self) -> None:
        """Stop all handlers. If the servers were down, they still have the session, and would repeat any task that it drops."""
        log.warning("no heartbeat has reached the servers for %g s: other workers may now run this one's tasks", self._ttl)
        self._renewed_at = now()
        for lease in self._held.all():
            if lease.allows_one_death:
                self._worker.loop.post(self._worker.listener.on_lost_contact, lease)
            else:
                self.revoke(lease, "lease_lost")

    def _beat(self) -> None:
        leases, progress = self._held.for_heartbeat()
        # The loop may report more starts meanwhile. Those that are reported now are certainly in the body.
        unconfirmed = [lease for lease in leases.values() if lease.awaits_confirmation and lease.start is Start.REPORTED]
        body = self._body(leases, progress)

        sent_at = now()
        response = self._exchange.call(self._path, body, retry_for=self._ttl / 6)
        self._renewed_at = sent_at
        self._pass_on(response, leases, unconfirmed)

    def _body(self, leases: dict[str, Lease], progress: dict[str, Progress]) -> Message:
        task_ids = {token: lease.task_id for token, lease in leases.items()}
        listed = [
            {"task_id": lease.task_id, "token": token, "started": lease.start is not Start.UNREPORTED}
            for token, lease in leases.items()
        ]
        reports = [
            {"task_id": task_ids[token], "token": token, "percent": latest.percent, "message": latest.message}
            for token, latest in progress.items()
        ]
        # The handler of an earlier lease with the same token may still be running.
        steps = [
            step for step in self._worker.read_steps() if step.token in leases and step.began >= leases[step.token].received_at
        ]
        return {"held": listed, "progress": reports, **running_steps.fields(steps, task_ids, now())}

    def _pass_on(self, response: Message, leases: dict[str, Lease], confirmed: list[Lease]) -> None:
        """Tell the listener what a response says of the leases that the heartbeat has listed."""
        post = self._worker.loop.post
        listener = self._worker.listener

        for revoked in response.get("revoked", ()):
            lease = leases.get(str(revoked["token"]))
            if lease is not None and not lease.finished and lease in self._held:
                self.revoke(lease, _CAUSES.get(revoked.get("reason", "")) or self._look_up_cause(lease))
        if confirmed:  # after the revocations, which end some of them
            post(listener.on_confirmed, confirmed)

        for stopping in response.get("stopping", ()):
            if lease := leases.get(str(stopping["token"])):
                post(listener.on_revoked, lease, "superseded")
        for cancelling in response.get("cancelling", ()):
            if lease := leases.get(str(cancelling["token"])):
                post(listener.on_cancelling, lease)
        if response.get("draining"):
            post(listener.on_drain)

    def _look_up_cause(self, lease: Lease) -> Cause:
        """Find out why a lease was revoked, if the response does not say."""
        try:
            response = self._worker.client.call("GET", f"/v1/tasks/{lease.task_id}", query={"omit_payload": True}, retry_for=0.0)
        except errors.RowlockError:  # it was deleted, or the worker's token may not read tasks
            return "lease_lost"

        task = response["task"]
        if task["state"] == "cancelled":
            return "cancelled"
        last_error = task["errors"][-1] if task.get("errors") else {}
        has_timed_out = last_error.get("cause") == "timeout" and last_error.get("attempt") == lease.message.get("attempt")
        return "timeout" if has_timed_out else "lease_lost"
