"""The modules of the SDK import one way. Lazy and type-only imports count."""

import ast
import unittest
from fnmatch import fnmatchcase
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

PACKAGE = Path(__file__).parents[1] / "rowlock"

LAYERS = {
    "values": """_base_errors _decimals _default_executor _disclosure _error_text _fork _former_kinds _options _origin _patchable
        _request_ids _switches _text _threads _validation _values* _version _xchacha errors keyring options records""",
    "transport": """_aio _api _changes _clients _config _delivery _failures _http _level _lines _member _network_errors _plan
        _producer _responses _retry _shared_waits _waits _wire""",
    "attempt": "_control _django* _hooks _interrupt _middleware _steps* _trace hooks logs running",
    "client": """_schedule_definition _stream_reader _task_reading _task_requests batches client operations outbox queues schedules
        watch workflows""",
    "tasks": """_attempt _combiner _declaration _failure_log _handlers _kind_warnings _kinds combining discovery failure_handlers
        outcome periodic steps tasks""",
    "worker": "_worker* worker",
    "testing": "_dev_server _eager _handler_errors _memory* _test_client testing",
    "entry points": "__init__ __main__ _app _supervisor* django* pytest_plugin sentry testserver",
}
"""From the lowest to the highest."""

FILES = {
    ".".join(file.relative_to(PACKAGE).with_suffix("").parts).removesuffix(".__init__"): file for file in PACKAGE.rglob("*.py")
}


@cache
def tree(module):
    return list(ast.walk(ast.parse(FILES[module].read_text())))


def imports(module):
    """Yield the module and the name of everything that a module imports from the SDK. The name of a whole module is empty."""
    for node in tree(module):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            assert not getattr(node, "level", 0), f"{module} has a relative import"
            for alias in node.names:
                package, *path = filter(None, f"{getattr(node, 'module', '')}.{alias.name}".split("."))
                if package == "rowlock" and ".".join(path) in FILES:
                    yield ".".join(path), ""
                elif package == "rowlock":
                    yield ".".join(path[:-1]) or "__init__", "".join(path[-1:])


def layer(module):
    found = [i for i, patterns in enumerate(LAYERS.values()) if any(fnmatchcase(module, p) for p in patterns.split())]
    assert len(found) == 1, f"add {module} to one of the layers"
    return found[0]


class Layers(unittest.TestCase):
    def test_there_is_no_cycle(self):
        graph = {module: {other for other, _ in imports(module)} for module in FILES}
        TopologicalSorter(graph).prepare()

    def test_no_module_imports_a_higher_layer(self):
        self.assertEqual([(module, other) for module in FILES for other, _ in imports(module) if layer(other) > layer(module)], [])

    def test_no_module_imports_a_private_name(self):
        names = [(module, name) for module in FILES for _, name in imports(module)]
        self.assertEqual([(module, name) for module, name in names if name.startswith("_") and not name.endswith("__")], [])
