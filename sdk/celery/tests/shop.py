"""The Celery application of the tests. It knows nothing of Rowlock but the broker URL.

Its tasks append to a ledger, and wait for gates. Both are files in a directory that the test shares with its workers.
"""

import ctypes
import json
import os
import signal
import time
from pathlib import Path

from celery import Celery, signals, states
from celery.exceptions import Ignore, Reject
from celery.worker.control import control_command
from kombu import Exchange, Queue
from kombu.common import Broadcast


class DeclinedError(Exception):
    """Like many exceptions of libraries, it cannot be unpickled."""

    def __init__(self, code, advice):
        super().__init__(f"card declined with {code}\n{advice}")


@control_command()
def lose_connection(state):
    """Make the worker reconnect, as it does if a request on its loop fails."""

    def fail():
        raise state.consumer.connection_errors[-1]("the test has cut the connection")

    state.consumer.call_soon(fail)


def create(url, directory, settings):
    directory = Path(directory)
    app = Celery("shop", broker=url, set_as_current=False)
    app.conf.result_backend = f"file://{directory}/results"
    orders = Exchange("orders", type="topic")
    app.conf.task_queues = [
        Queue("celery"),
        Queue("paid", orders, routing_key="order.paid"),
        Queue("audit", orders, routing_key="order.#"),
        Broadcast("everyone"),
    ]
    app.conf.update(result_chord_retry_interval=0.1, worker_lost_wait=0.5, worker_proc_alive_timeout=60, **settings)

    def record(name):
        with open(directory / "ledger", "a") as ledger:
            ledger.write(f"{name}\n")

    def task(**options):
        return lambda function: app.task(name=f"shop.{function.__name__}", shared=False, lazy=False, **options)(function)

    def pass_gate(name):
        record(name)
        while not (directory / f"gate-{name}").exists():
            time.sleep(0.05)
        return name

    @task()
    def note(name):
        record(name)
        return name

    @task(acks_late=True)
    def note_late(name):
        record(name)
        return name

    @task(ignore_result=True)
    def note_quietly(name):
        return name

    @task()
    def echo(*args, **kwargs):
        return [args, kwargs]

    @task()
    def divide(a, b):
        return a / b

    @task()
    def decline(advice):
        raise DeclinedError(51, advice)

    @task()
    def total(numbers):
        return sum(numbers)

    @task()
    def wait(name):
        return pass_gate(name)

    @task(acks_late=True)
    def wait_late(name):
        return pass_gate(name)

    @task(acks_late=True)
    def hold_interpreter(name, seconds):
        record(name)
        ctypes.PyDLL(None).sleep(seconds)  # keeps the interpreter lock

    @task()
    def crash(name):
        record(name)
        os.kill(os.getpid(), signal.SIGKILL)

    @task(acks_late=True, reject_on_worker_lost=True)
    def crash_late(name):
        record(name)
        os.kill(os.getpid(), signal.SIGKILL)

    @task(bind=True)
    def retry_once(self, name, countdown=0):
        pass_gate(name)
        if not self.request.retries:
            raise self.retry(countdown=countdown)

        # Celery sends a retry before it stores the state RETRY, and that write can replace the result of a quick second run.
        while self.backend.get_state(self.request.id) != states.RETRY:
            time.sleep(0.01)
        return self.request.retries

    @task(bind=True, acks_late=True)
    def requeue_once(self, name):
        record(name)
        if not self.request.delivery_info["redelivered"]:
            raise Reject(requeue=True)

    @task()
    def ignore():
        raise Ignore

    @task()
    def on_error(request, error, traceback):
        record(f"error {request.id}")

    @signals.task_revoked.connect(weak=False)
    def on_revoked(request, **_):
        record(f"revoked {request.id}")

    @signals.task_retry.connect(weak=False)
    def on_retry(request, **_):
        if request.task == "shop.wait_late":
            record(f"retry {request.id}")

    return app


if "SHOP" in os.environ:
    app = create(*json.loads(os.environ["SHOP"]))
    app.set_default()
