"""The examples of durable steps on three members, while their workers and the leader are killed."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from collections import Counter
from pathlib import Path

from rowlock import Client
from tests.conformance import LONGEST, eventually
from tests.server import BINARY, free_address

PACKAGE = Path(__file__).parents[1]
MEMBERS = ("n0", "n1", "n2")


class Kills(unittest.TestCase):
    def launch(self, command, log, **options):
        with open(self.directory / log, "a") as out, open(self.directory / "errors", "a") as errors:
            process = subprocess.Popen(command, stdout=out, stderr=errors, **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def start_cluster(self):
        clean = {k: v for k, v in os.environ.items() if not k.startswith("ROWLOCK_")}
        addresses = set()
        while len(addresses) < 9:
            addresses.add(free_address())
        ports = {member: {name: addresses.pop() for name in ("api", "http", "raft")} for member in MEMBERS}
        flags = ["--bootstrap-expect=3", "--session-ttl=3s", "--raft-profile=fast", "--log-level=error"]
        flags.append("--join=" + ",".join(p["api"] for p in ports.values()))
        self.members = {}
        for member, own in ports.items():
            command = [BINARY, "server", f"--node-id={member}", f"--data-dir={self.directory / member}", *flags]
            self.members[member] = self.launch(command + [f"--{k}-addr={v}" for k, v in own.items()], "servers", env=clean)
        url = ",".join(p["http"] for p in ports.values())
        self.environment = clean | {"ROWLOCK_URL": url, "PYTHONPATH": str(PACKAGE)}
        self.client = Client(url, retry_for=LONGEST)
        self.addCleanup(self.client.close)

    def start_worker(self, log, *arguments):
        command = [sys.executable, "-m", "rowlock", "worker", *arguments]
        return self.launch(command, log, cwd=PACKAGE / "examples", env=self.environment)

    def start_workers(self, log):
        return [self.start_worker(log, "export", "approval"), self.start_worker(log, "crawl", "--concurrency=2")]

    def lines(self, log):
        """Find the examples' lines, whose line ends may be out of place because threads print them."""
        text = (self.directory / log).read_text()
        return re.findall(r"write up to \d+|ask about order 7|pay \w+/pay|fetch example\.com(?:/[abc])*", text)

    def recorded(self, ident):
        """Return the lines that the recorded work of a task and its children has printed."""
        info, lines = self.client.get(ident), set()
        for entry in self.client.steps(ident):
            if entry.kind == "checkpoint":
                lines |= {f"write up to {row}" for row in range(10, entry.decode()["after"] + 1, 10)}
            elif entry.kind == "child":
                lines |= self.recorded(entry.child_id)
            elif entry.kind == "step":
                url = info.decode_payload().get("url")
                lines.add({"fetch": f"fetch {url}", "ask": "ask about order 7", "pay": f"pay {ident}/pay"}[entry.name])
        return lines

    def test_no_recorded_step_runs_again(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.start_cluster()
        export = self.client.enqueue("export", {}, queue="exports").id
        refund = self.client.enqueue("refund_order", {"order": 7}, queue="refunds").id
        crawl = self.client.enqueue("crawl", {"url": "example.com"}, queue="pages").id
        self.assertFalse(self.client.signal(refund, "approval", {"by": "ada"}).duplicate)

        workers = dict(zip(("write", "fetch"), self.start_workers("first"), strict=True))

        def kill_busy_workers():
            for word in [w for w in workers if sum(line.startswith(w) for line in self.lines("first")) >= 6]:
                workers[word].kill()
                workers.pop(word).wait()
            return not workers

        eventually("both workers make progress", kill_busy_workers)
        recorded = set().union(*map(self.recorded, (export, refund, crawl)))
        self.assertLessEqual({"write up to 10", "fetch example.com"}, recorded)

        self.start_workers("second")
        eventually("the work continues", lambda: len(self.lines("second")) >= 5 or self.client.get(crawl).ended)
        self.members[eventually("a leader", lambda: self.client.call("GET", "/v1/status").get("leader_id"))].kill()
        self.assertTrue(self.client.signal(refund, "approval", {"by": "bob"}).duplicate)
        self.assertEqual([self.client.result(t, LONGEST) for t in (export, refund, crawl)], [400, "approved by ada", 40])

        self.assertEqual(recorded & set(self.lines("second")), set())
        runs = Counter(self.lines("first") + self.lines("second"))
        self.assertEqual(set(runs), set().union(*map(self.recorded, (export, refund, crawl))))
        self.assertEqual(len(runs), 40 + 2 + 40)
        # A fault repeats the few steps that it interrupts. Without a journal, each of the 13 parents would fetch twice.
        self.assertLess(runs.total() - len(runs), 13)
        self.assertEqual(len(list(self.client.list(queue="pages", states="completed"))), 40)
