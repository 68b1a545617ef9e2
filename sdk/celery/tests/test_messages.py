"""The URL, the payload and the names, without a server."""

import ast
import graphlib
import json
import random
import subprocess
import sys
import unittest
from base64 import b64decode
from datetime import datetime, timezone
from urllib.parse import quote

from rowlock.errors import InvalidError
from rowlock.keyring import Keyring

from rowlock_celery import _payload, _url
from rowlock_celery._cluster import Cluster
from tests import PACKAGE

SECRET = "s3cret"


def random_text(source):
    return "".join(source.choices('ab "\\/?@:;#%&=\n\0ü😀', k=source.randrange(1, 8)))


def random_value(source, depth=0):
    simple = [None, True, source.random(), source.getrandbits(80), random_text(source)]
    if depth > 2 or source.random() < 0.5:
        return source.choice(simple)
    values = [random_value(source, depth + 1) for _ in range(source.randrange(3))]
    return source.choice([values, {random_text(source): value for value in values}])


def message(body, content_type="application/json", **headers):
    return {"body": body, "content-type": content_type, "content-encoding": "utf-8", "headers": headers, "properties": {}}


def round_trip(original):
    encoded = _payload.encode(original, "kind", Keyring())
    return _payload.decode({"id": "1", "payload": encoded}, "kind", Keyring())


class Url(unittest.TestCase):
    def test_defaults(self):
        self.assertEqual(_url.parse("rowlock://"), _url.Settings((), "", "", False, False, 5, 0, 14 * 86400))

    def test_round_trip(self):
        source = random.Random(1)
        for _ in range(500):
            hosts = tuple(f"{source.choice(['n1.example.com', '10.0.0.1', '[::1]'])}:{source.randint(1, 65535)}" for _ in "abc")
            token, prefix, ttl = random_text(source), source.choice(["", "0", "a.b"]), source.randint(1, 99)
            rest = f"/{prefix}?tls=true&priority=amqp&timeout=0.5&ttl={ttl}&dead_letter_days=0"
            groups = source.choice([[",".join(hosts)], hosts])
            url = ";".join(f"rowlock://:{quote(token, safe='')}@{group}{rest}" for group in groups)
            self.assertEqual(_url.parse(url), _url.Settings(hosts, token, prefix and f"{prefix}.", True, True, 0.5, ttl, 0))

    def test_errors_name_the_cause_and_never_the_token(self):
        for url, cause in {
            f"rowlock://{SECRET}@host": "no user names",
            f"rowlock://:{SECRET}": "HOST:PORT",
            f"rowlock://:{SECRET}@host:99999": "HOST:PORT",
            f"rowlock://:{SECRET}@host/a/b": "its path",
            f"rowlock://host?token={SECRET}": "unknown option",
            f"rowlock://host?tls={SECRET}": "tls must be false or true",
            "rowlock://host?ttl=nan": "ttl must be a number",
            f"rowlock://:{SECRET}@a/x;rowlock://:{SECRET}@b/y": "differ only in their hosts",
            f"rowlock://a;redis://:{SECRET}@b": "must start with rowlock://",
        }.items():
            with self.subTest(url), self.assertRaisesRegex(InvalidError, cause) as raised:
                _url.parse(url)
            self.assertNotIn(SECRET, str(raised.exception))

    def test_white_space_around_a_url_or_a_host_is_ignored(self):
        for url in ("rowlock://a,b/shop\r\n", "rowlock://a, b/shop ", "rowlock://a/shop; rowlock://b/shop;\n"):
            self.assertEqual(_url.parse(url), _url.parse("rowlock://a,b/shop"))

    def test_masked(self):
        self.assertEqual(_url.masked(f"rowlock://:a/{SECRET}@b@host/shop?token={SECRET}"), "rowlock://:**@host/shop")

    def test_queue_names_are_valid_and_distinct(self):
        cluster = Cluster("rowlock://localhost")
        self.assertEqual(cluster.queue("mail.high"), "mail.high")
        names = [cluster.queue(name) for name in ("a b", "a:b", "_a", "日本", "中国", "x" * 200, "x" * 201)]
        self.assertEqual(len(set(names)), len(names))
        for name in names:
            self.assertRegex(name, r"^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$")


class Payload(unittest.TestCase):
    def test_round_trip(self):
        source = random.Random(1)
        for _ in range(500):
            headers = {"task": "t", "custom": random_value(source), "at": datetime(2030, 1, 2, tzinfo=timezone.utc)}
            body = [[random_value(source)], {"key": random_value(source)}, {"chain": random_value(source)}]
            for original in (
                message(json.dumps(body), **headers),
                message(source.randbytes(20), "application/x-python-serialize", **headers),
                message(json.dumps(random_value(source)).encode()),
            ):
                self.assertEqual(round_trip(original), original)

    def test_large_message_is_compressed_or_refused(self):
        repetitive = message(json.dumps([["x" * (2 << 20)], {}, {}]), task="t")
        self.assertEqual(round_trip(repetitive), repetitive)
        with self.assertRaisesRegex(InvalidError, "does not fit in 1 MiB"):
            round_trip(message(random.Random(1).randbytes(1 << 20), "application/data"))

    def test_arguments_come_first(self):
        encoded = _payload.encode(message('[[1], {"a": 2}, {}]', task="t"), "t", Keyring())
        self.assertTrue(b64decode(encoded).startswith(b'{"args":[1],"kwargs":{"a":2},"celery":'))


class EntryPoint(unittest.TestCase):
    def test_programs_with_other_brokers_import_nothing_else(self):
        program = "import sys, kombu.serialization; print([name for name in sys.modules if name.startswith('rowlock')])"
        self.assertEqual(subprocess.check_output([sys.executable, "-c", program], text=True), "['rowlock_celery']\n")


class Layout(unittest.TestCase):
    def test_imports_run_one_way(self):
        imports = {}
        for path in (PACKAGE / "rowlock_celery").glob("*.py"):
            imports[path.stem] = set()
            for node in ast.walk(ast.parse(path.read_text())):
                if isinstance(node, ast.ImportFrom) and node.module.startswith("rowlock_celery"):
                    imports[path.stem].update(node.module.split(".")[1:] or [name.name for name in node.names])
        self.assertIn("_lease", imports["_session"])
        graphlib.TopologicalSorter(imports).prepare()  # raises CycleError
