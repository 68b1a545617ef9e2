"""Runs a corpus of calls through the released SDKs and through this one, and compares the outcomes."""

import json
import logging
import os
import subprocess
import sys
import unittest
from collections import abc
from pathlib import Path

from rowlock import InvalidError
from rowlock._values import loads
from tests import corpus, released


class Differential(unittest.TestCase):
    maxDiff = None

    def outcomes(self):
        """Return the outcomes of the corpus for each version."""
        outcomes = {}
        for version in released.COMMITS:
            output = subprocess.check_output(
                [sys.executable, "-W", "ignore", corpus.__file__],
                input=json.dumps(list(outcomes.values())).encode(),
                env=os.environ | {"PYTHONPATH": str(released.checkout(self, version))},
                cwd=Path.home().anchor,
            )
            outcomes[version] = json.loads(output)
        return outcomes

    def test_calls_that_ran_still_run(self):
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)
        outcomes, problems = self.outcomes(), []
        for (name, task, value), *row in zip(corpus.calls(), *outcomes.values(), strict=True):
            ran = {version: outcome for version, outcome in zip(outcomes, row, strict=True) if "payload" in outcome}
            if contradicts_annotation(task, value, ran, dict(zip(outcomes, row, strict=True))["0.3.0"]):
                ran = {}
            problems += [f"{name}: {problem}" for problem in [*check_worker(task, ran, row), *check_enqueue(task, value, ran)]]
            for result in {outcome["result"] for outcome in row if "result" in outcome}:
                try:
                    loads(result.encode(), task._signature.for_receipts.hint)
                except ValueError as e:
                    problems.append(f"{name}: a receipt rejects the result: {e}")
        self.assertEqual(problems, [])
        for version, rows in outcomes.items():
            self.assertGreater(sum("payload" in outcome for outcome in rows), 900, version)


def contradicts_annotation(task, value, ran, checked):
    """Report whether a call ran only because its annotation was ignored. `checked` comes from a release that ignored none."""
    is_instance = task.returns in (abc.Sequence, abc.Mapping, abc.Hashable) and isinstance(value, task.returns)
    return not is_instance and not any(outcome["payload"] in checked["received"] for outcome in ran.values())


def check_worker(task, ran, row):
    """Yield the problems with payloads that released SDKs wrote and ran."""
    for version, outcome in ran.items():
        try:
            received = corpus.receive(task, outcome["payload"])
        except Exception as e:
            yield f"the worker rejects the payload of {version}: {e}"
            continue
        # If two versions read one payload differently, the later one applies an annotation that the earlier one ignored.
        want = [other["received"][outcome["payload"]] for other in row if outcome["payload"] in other["received"]][-1]
        if corpus.describe(received) != want:
            yield f"the payload of {version} arrives as {received!r}, want {want}"


def check_enqueue(task, value, ran):
    """Yield the problems with enqueueing a call that ran on a released SDK."""
    if not ran:
        return
    try:
        payload = task.new(value=value).data().decode()
    except InvalidError as e:
        arrived_equal = list(ran.values())[-1]["equal"] and not isinstance(value, corpus.Counted)  # it ignores a field
        if arrived_equal and task.returns not in (bytes, bytearray):  # for those, a text is read as base64
            yield f"refused: {e}"
        return
    version, outcome = list(ran.items())[-1]
    if corpus.describe(corpus.receive(task, payload)) == outcome["received"][outcome["payload"]]:
        return
    if "$types" in payload and (version == released.FIRST or payload.startswith(outcome["payload"][:-1])):
        return  # other workers read the same JSON as before
    if payload != outcome["payload"]:
        yield f"the payload is {payload}, but {version} wrote {outcome['payload']}"
