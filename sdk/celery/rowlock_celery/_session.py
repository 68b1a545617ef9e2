"""A consumer's session on the servers.

Celery's loop can be blocked for as long as a task runs, so a session has three threads of its own:

- The sender reports starts and outcomes, and leases tasks in the same request. A busy worker needs no other request.
- The poller waits for tasks while the sender gets too few.
- The keeper sends heartbeats, and opens a new session if this one has expired.

They retry during an outage, so Celery never sees it.
"""

from __future__ import annotations

import logging
import math
import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import islice

from rowlock import _disclosure, _level, errors
from rowlock._attempt import read_task
from rowlock._http import Message
from rowlock._lines import Line
from rowlock._worker.heartbeat_process import HeartbeatProcess
from rowlock._worker.output import Output

from rowlock_celery._cluster import Cluster
from rowlock_celery._lease import Lease

log = logging.getLogger("rowlock.celery")

# Times are in seconds.
POLL_WAIT = 20.0
HEARTBEAT = 1.0  # the longest interval while leases are held, because cancellations arrive with heartbeats
LINGER = 0.01  # how long an outcome waits for a larger batch, while over half of the prefetched tasks are left
BACKLOG = 0.05  # how long the poller leaves leasing to the sender, after a request has got all the tasks that it asked for
SLOW_RESPONSE = 3.0  # the servers take back a lease that heartbeats have omitted for 5 s
SHORT_RETRY = 2.0  # for requests whose content goes out of date
CLOSE_WAIT = 15.0  # for the last outcomes

MAX_PREFETCH = 1000
MAX_HELD = 4000  # the servers allow 4,096 leases
MAX_OUTCOMES = 100  # per request, which then stays below nginx's default limit, even if all have errors with details


class Session:
    """Leases tasks from a fixed set of queues.

    `on_leases` and `on_drain` are called on the session's threads, and must not block.

    Invariants:
    - A lease is in `_held` from its arrival until the servers have answered its outcome, or it is lost.
    - The callback of a start is called exactly once: when the servers have confirmed the start, or the lease is over.
    """

    def __init__(
        self,
        cluster: Cluster,
        info: Message,
        on_leases: Callable[[list[Lease]], None],
        on_drain: Callable[[], None],
        helper: HeartbeatProcess | None = None,
    ) -> None:
        self._cluster = cluster
        self._info = info
        self._on_leases = on_leases
        self._on_drain = on_drain
        self._helper = helper
        self._process = os.getpid()
        self._poll_line = Line()
        self._line = Line()  # for the sender
        self._sending = threading.Lock()  # keeps an outcome from being sent twice at once
        self._closing = threading.Lock()
        self._keeper_wakeup = threading.Event()

        # The lock guards the fields below. It is reentrant, because Celery shuts down inside a signal handler.
        self._lock = threading.RLock()
        self._sender_wakeup = threading.Condition(self._lock)
        self._poller_wakeup = threading.Condition(self._lock)
        self._emptied = threading.Condition(self._lock)
        self.is_closed = False
        self._is_retired = False
        self._output: Output | None = None  # created by the first concealed error
        self._path = ""  # empty while no session is open on the servers
        self._ttl = 30.0
        self._renewed_at = -math.inf
        self._held: dict[str, Lease] = {}
        self._starts: dict[Lease, Callable[[], None]] = {}
        self._outbox: dict[Lease, float] = {}  # with the time of the outcome, oldest first
        self._prefetch = 0
        self._prefetched: set[Lease] = set()  # the leases that count toward that limit
        self._claimed = 0  # how many tasks the requests in flight ask for
        self._backlog_until = 0.0
        self._has_poller = False
        self._is_poller_idle = False

    def open(self) -> None:
        """Open the session, or leave that to the keeper during an outage. Any other error is raised."""
        try:
            self._open()
        except (errors.UnavailableError, errors.UnknownOutcomeError):
            pass
        except BaseException:
            self.close()
            raise
        self._start_thread(self._keep, "rowlock-heartbeat")
        self._start_thread(self._send_when_due, "rowlock-sender")

    def prefetch(self, count: int) -> None:
        """Keep this many unacknowledged tasks leased from now on. 0 selects the maximum."""
        with self._lock:
            if self._is_retired:
                return
            self._prefetch = min(count or MAX_PREFETCH, MAX_PREFETCH)
            self._poller_wakeup.notify()
            if not self._has_poller:
                self._has_poller = True
                self._start_thread(self._poll, "rowlock-poller")

    def take(self) -> Lease | None:
        """Lease one task without waiting. Outcomes are sent first, because they may return a task to the queue."""
        if not self._path:
            self._open()
        with self._sending:
            leases = self._exchange([], list(islice(self.ended(), MAX_OUTCOMES)), 1)
        return leases[0] if leases else None

    def leases(self) -> list[Lease]:
        """Return the leases that are not over."""
        with self._lock:
            return [lease for lease in self._held.values() if not lease.is_over]

    def ended(self) -> list[Lease]:
        """Return the leases whose outcomes the servers have not answered."""
        with self._lock:
            return list(self._outbox)

    # The life of a lease. None of these methods blocks.

    def request_start(self, lease: Lease, then: Callable[[], None]) -> bool:
        """Return True if `begin` may be called now. Otherwise, `then` is called when it may, and must not block."""
        with self._lock:
            if time.monotonic() - self._renewed_at > self._ttl / 2:
                lease.is_verified = False
            if lease.is_over or (lease.is_verified and not lease.runs_once):
                return True
            self._starts[lease] = then
            self._sender_wakeup.notify()
            return False

    def begin(self, lease: Lease) -> bool:
        """Report whether the task may run, and record that it does."""
        with self._lock:
            if lease.is_over:
                return False
            lease.is_running = True
            return True

    def acknowledge(self, lease: Lease) -> None:
        """Stop counting a lease as prefetched."""
        with self._lock:
            self._prefetched.discard(lease)
            if self._is_poller_idle:
                self._poller_wakeup.notify()

    def end(self, lease: Lease, outcome: Message) -> None:
        """Queue the outcome of a lease, unless it is over."""
        with self._lock:
            if lease.is_over:
                return
            lease.outcome = outcome
            self._outbox[lease] = time.monotonic()
            self.acknowledge(lease)
            self._settle_start(lease)
            if len(self._outbox) == 1 or self._needs_tasks():
                self._sender_wakeup.notify()

    def conceals(self, lease: Lease, error: str) -> bool:
        """Report whether the worker has payload keys. If so, add an error to the task's output, which is encrypted."""
        if not _disclosure.has_keys(self._cluster.client.codec, lease.task["id"]):
            return False
        with self._lock:
            if not lease.is_over:
                task = read_task(lease.task)
                self._output = self._output or Output(self._cluster.client)
                self._output.write(task, error.rstrip("\n") + "\n")
                self._output.end(task)
        return True

    def detail_field(self, lease: Lease, error: str, disclosed: str) -> Message:
        """Return the field of a failure that has its concealed text, encrypted, if the cluster stores that."""
        if _level.of_lease(lease.task) < _level.ERROR_DETAIL:
            return {}
        return _disclosure.detail_field(self._cluster.client.codec, error, disclosed)

    # Stopping

    def retire(self) -> None:
        """Lease no more tasks, and close when the last lease has ended."""
        if self._process != os.getpid():
            return
        with self._lock:
            self._is_retired = True
            self._prefetch = 0
            self._poller_wakeup.notify()
            self._sender_wakeup.notify()
        self._poll_line.hang_up()
        self._keeper_wakeup.set()

    def release_waiting(self, queue: str) -> None:
        """Release the tasks of a queue that have not begun."""
        if self._process != os.getpid():
            return
        with self._lock:
            for lease in self.leases():
                if lease.task["queue"] == queue and not lease.is_running:
                    lease.release()

    def close(self) -> None:
        """End all leases, wait for their outcomes to be sent, and close the session. A forked process does nothing."""
        if self._process != os.getpid():
            return
        self.retire()
        with self._closing:
            if not self.is_closed:
                self._close()

    def _close(self) -> None:
        with self._lock:
            for lease in self.leases():
                lease.interrupt("the worker shut down")
            self._emptied.wait_for(lambda: not self._outbox, CLOSE_WAIT)
            self.is_closed = True
            self._sender_wakeup.notify()
            unsent = len(self._outbox)
        self._line.hang_up()
        self._keeper_wakeup.set()
        if self._output is not None:
            self._output.close()
        if self._helper is not None:
            self._helper.close()

        if unsent:  # closing the session would return their tasks to the queue, even those that must not run again
            log.warning("%d outcomes could not be delivered: the servers will treat this worker as dead", unsent)
        elif self._path:
            with suppress(errors.RowlockError):  # it then expires
                self._cluster.post(f"{self._path}:close", {}, retry_for=SHORT_RETRY)

    # The threads

    def _start_thread(self, step: Callable[[], bool], name: str) -> None:
        """Repeat a step until it returns False or the session is closed."""

        def run() -> None:
            while not self.is_closed:
                try:
                    if not step():
                        return
                except errors.ClosedError:
                    return
                except (errors.UnavailableError, errors.UnknownOutcomeError):
                    time.sleep(0.1)  # the SDK has logged the outage
                except Exception as e:
                    log.error("a request of %s failed, and is retried: %r", self._info["worker_id"], e)
                    time.sleep(5.0)

        threading.Thread(target=run, name=name, daemon=True).start()

    def _send_when_due(self) -> bool:
        with self._lock:
            while (delay := self._send_delay()) > 0 and not self.is_closed:
                self._sender_wakeup.wait(delay if delay < math.inf else None)
            starts = list(self._starts)
        if self.is_closed:
            return False

        # An exchange checks only the leases whose starts it reports. A heartbeat checks all of them.
        if not all(lease.is_verified for lease in starts):
            self._heartbeat()
            return True

        with self._sending:
            with self._lock:
                ended = list(islice(self._outbox, MAX_OUTCOMES))
                count = self._claim()
            leases = self._exchange_claimed(starts, ended, count, line=self._line)
        self._pass_on(leases)
        return True

    def _send_delay(self) -> float:
        if self._starts:
            return 0.0
        if not self._outbox:
            return math.inf
        if self._needs_tasks():
            return 0.0
        oldest = next(iter(self._outbox.values()))
        return oldest + LINGER - time.monotonic()

    def _poll(self) -> bool:
        with self._lock:
            if self._is_retired:
                return False
            delay = self._backlog_until - time.monotonic()
            count = self._claim() if delay <= 0 else 0
            if not count:
                self._is_poller_idle = delay <= 0
                self._poller_wakeup.wait(None if self._is_poller_idle else delay)
                self._is_poller_idle = False
                return True
        self._pass_on(self._exchange_claimed([], [], count, line=self._poll_line, wait=POLL_WAIT))
        return True

    def _keep(self) -> bool:
        if self._is_retired and not self._held:
            self.close()
            return False
        with self._lock:
            self._tell_helper()
        if not self._path:
            self._open()
        elif self._held or time.monotonic() - self._renewed_at > self._ttl / 5:
            self._heartbeat()
        self._keeper_wakeup.wait(min(HEARTBEAT, self._ttl / 5))
        self._keeper_wakeup.clear()
        return True

    # Prefetching

    def _room(self) -> int:
        room = min(self._prefetch - len(self._prefetched), MAX_HELD - len(self._held))
        return max(room - self._claimed, 0) if self._path else 0

    def _needs_tasks(self) -> bool:
        return 2 * self._room() >= self._prefetch

    def _claim(self) -> int:
        count = self._room()
        self._claimed += count
        return count

    def _pass_on(self, leases: list[Lease]) -> None:
        if self._is_retired:
            for lease in leases:
                lease.release()
        elif leases:
            self._on_leases(leases)

    # Requests

    def _open(self) -> None:
        body = {"worker": self._info, "ttl_seconds": self._cluster.settings.session_ttl}
        sent_at = time.monotonic()
        response = self._cluster.post_once("/v1/sessions", body, retry_for=self._cluster.settings.timeout)
        with self._lock:
            self._path = f"/v1/sessions/{response['session_id']}"
            self._ttl = response["ttl_seconds"]
            self._renewed_at = sent_at
            if self._helper is not None:
                self._helper.use_session(response["session_id"], self._ttl)
            self._poller_wakeup.notify()

    def _exchange_claimed(self, starts: list[Lease], ended: list[Lease], count: int, **options: object) -> list[Lease]:
        """Like `_exchange`, for a count from `_claim`. It retries until a server responds."""
        leases: list[Lease] = []
        try:
            leases = self._exchange(starts, ended, count, retry_for=math.inf, **options)
        finally:
            with self._lock:
                self._claimed -= count
                self._prefetched.update(lease for lease in leases if not lease.is_over)
                if len(leases) < count:
                    self._backlog_until = 0.0
                    self._poller_wakeup.notify()
                elif count:
                    self._backlog_until = time.monotonic() + BACKLOG
        return leases

    def _exchange(self, starts: list[Lease], ended: list[Lease], count: int, **options: object) -> list[Lease]:
        """Report starts and outcomes, and lease up to `count` tasks."""
        path = self._path
        if not path:
            return []
        revoked = [lease.task["id"] for lease in ended if lease.is_revoked]
        if revoked:
            with suppress(errors.DeniedError):
                self._cluster.post_once("/v1/tasks:cancel", {"ids": revoked}, **options)

        body = {
            "started": [lease.token for lease in starts if lease.runs_once],
            "outcomes": [{"task_id": lease.task["id"], "token": lease.token, **(lease.outcome or {})} for lease in ended],
            "max_tasks": count,
            "wait_seconds": options.get("wait", 0),
            "request_id": os.urandom(8).hex(),
        }
        sent_at = time.monotonic()
        response = self._call(path, "exchange", body, **options)
        if response is None:
            return []
        is_prompt = time.monotonic() - sent_at < SLOW_RESPONSE

        refused = {refusal["token"] for refusal in response["refused"]}
        with self._lock:
            for lease in starts:
                if lease.token in refused:
                    self._lose(lease, "unknown")
                self._settle_start(lease)
            for lease in ended:
                self._forget(lease)
            leases = [self._hold(task, is_prompt) for task in response["tasks"]] if path == self._path else []
            self._tell_helper()
        for refusal in response["refused"]:
            log.debug("an outcome was refused: %s", refusal["status"]["message"])
        if response["drain"]:
            self._drain()
        return leases

    def _heartbeat(self) -> None:
        with self._lock:
            path = self._path
            held = dict(self._held)
            starts = list(self._starts)
            listed = [{"task_id": lease.task["id"], "token": token, "started": lease.runs_once} for token, lease in held.items()]
        sent_at = time.monotonic()
        response = self._call(path, "heartbeat", {"held": listed}, retry_for=SHORT_RETRY) if path else None
        if response is None:
            return

        with self._lock:
            self._renewed_at = max(self._renewed_at, sent_at)
            for revoked in response["revoked"]:
                self._lose(held[revoked["token"]], revoked["reason"])
            for lease in held.values():
                lease.is_verified = True
            for lease in starts:
                self._settle_start(lease)
        if response["draining"]:
            self._drain()

    def _call(self, path: str, verb: str, body: Message, **options: object) -> Message | None:
        """Send a request of the session, and return None if the session has expired."""
        try:
            return self._cluster.post(f"{path}:{verb}", body, **options)
        except errors.RowlockError as e:
            if e.reason != "unknown_session":
                raise
        with self._lock:
            if path == self._path and not self.is_closed:
                log.warning("the session of %s has ended on the servers: opening a new one", self._info["worker_id"])
                self._path = ""
                for lease in list(self._held.values()):
                    self._lose(lease, "expired")
                    self._forget(lease)
                self._keeper_wakeup.set()
        return None

    def _drain(self) -> None:
        if not self._is_retired:
            self.retire()
            self._on_drain()

    # Bookkeeping, under the lock

    def _hold(self, task: Message, is_verified: bool) -> Lease:
        lease = Lease(self, task, task["token"], is_verified)
        self._held[lease.token] = lease
        if self._helper is not None:
            self._helper.hold(lease.token, task["id"])
        return lease

    def _settle_start(self, lease: Lease) -> None:
        then = self._starts.pop(lease, None)
        if then is not None:
            then()

    def _lose(self, lease: Lease, reason: str) -> None:
        if lease.is_over:
            return
        lease.lost_reason = reason or "unknown"
        self.acknowledge(lease)
        self._settle_start(lease)
        if lease.on_lost is not None:
            lease.on_lost()
        self._forget(lease)

    def _forget(self, lease: Lease) -> None:
        self._held.pop(lease.token, None)
        self._outbox.pop(lease, None)
        lease.request = None  # these refer to the lease, and a cycle would keep its payload in memory
        lease.on_lost = None
        if self._helper is not None:
            self._helper.drop(lease.token)
        if self._is_retired and not self._outbox:
            self._emptied.notify_all()
        if self._is_retired and not self._held:
            self._keeper_wakeup.set()

    def _tell_helper(self) -> None:
        if self._helper is not None and not self.is_closed:
            self._helper.flush()
