"""The example of docs/guides/payload-encryption.md."""

import base64
import os
import subprocess
import tempfile

from rowlock import Client
from rowlock.keyring import Keyring

with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    subprocess.run([os.environ.get("ROWLOCK_BINARY", "rowlock"), "key", "create", "payload.keys"], check=True)

    # region keys
    client = Client(codec=Keyring("payload.keys"))  # needs the cryptography package
    # endregion

    receipt = client.enqueue("welcome", "Ada")
    assert client.get(receipt.id).decode_payload() == "Ada"
    stored = client.call("GET", f"/v1/tasks/{receipt.id}")["task"]
    assert base64.b64decode(stored["payload"]).startswith(b"\xf5rowlock")
