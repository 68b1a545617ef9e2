"""Step values that 0.12.0 stored with their types keep them in its data directory, its backup and its log archive."""

import os
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

from rowlock import Client
from tests.conformance import LONGEST
from tests.server import BINARY, ROOT, Server

ARCHIVE = ROOT / "test/compat/testdata/debounced-0.12.0.tar.gz"
VALUES = (
    r"({'total': Decimal('19.90'), 'due': datetime.date(2027, 2, 1), 'size': (2, 3), 'tags': {'rush'}, 7: b'\xff'}, "
    "Decimal('499750.00'), Decimal('4.50'))"
)
# With other functions, only the stored values can give the result.
HANDLER = """
import invoices
from invoices import invoice

invoices.quote = invoices.lines = lambda: None
"""


def rowlock(*arguments: str | Path) -> None:
    subprocess.run([BINARY, *arguments], check=True, capture_output=True)


class StoredServer(Server):
    """A server on the archive's data directory, or on one that is restored from its backups."""

    def __init__(self, source: str) -> None:
        self.source = source
        super().__init__("--node-id", "keep", "--bootstrap-expect", "1", command="server")

    def start(self) -> None:
        files = Path(self.dir)
        subprocess.run(["tar", "-xzf", ARCHIVE, "-C", files], check=True)
        if self.source == "data":
            super().start()
            return
        shutil.rmtree(files / "data")
        rowlock("backup", "restore", "--from", files / self.source, "--data-dir", files / "data", "--node-id", "keep", "--yes")
        super().start()
        rowlock("cluster", "resume", "--addr", self.ports["api"])


class StoredTypes(unittest.TestCase):
    def test_a_waiting_task_resumes_with_its_types(self) -> None:
        for source in ("data", "full.backup", "archive"):
            with self.subTest(source):
                self.assertEqual(self.resume(source), VALUES)

    def resume(self, source: str) -> object:
        server = StoredServer(source)
        self.addCleanup(server.remove)
        Path(server.dir, "resumed.py").write_text(HANDLER)
        with Client(server.address) as client:
            (waiting,) = client.list(queue="invoices", states=["blocked"])
            client.signal(waiting.id, "go")
            worker = [sys.executable, "-m", "rowlock", "worker", "resumed", "--processes=0", "--max-tasks=1"]
            environment = os.environ | {"ROWLOCK_URL": server.address, "PYTHONPATH": str(ROOT / "sdk/python")}
            subprocess.run(worker, cwd=server.dir, env=environment, check=True, capture_output=True, timeout=LONGEST)
            resumed = client.get(waiting.id)
        self.assertEqual(resumed.state, "completed", resumed.errors)
        return resumed.decode_result()
