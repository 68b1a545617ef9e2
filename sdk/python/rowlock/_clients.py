"""What the clients of a process share: which of them is the default, and how tests redirect them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar
from weakref import WeakValueDictionary

from rowlock import _fork
from rowlock._http import Caller
from rowlock.keyring import Codec

C = TypeVar("C")


class Clients(Generic[C]):
    """The registry of a process. There is one, because `@task` and `default_client` take no argument that could name another.

    Invariant: a client that takes its address from the environment is in `from_environment` for as long as it lives.
    """

    create_eager: Callable[[], tuple[Caller, Codec]]
    """Creates the caller of an eager client. The package sets it, because eager mode is built on the client."""

    def __init__(self, create_default: Callable[[], C]) -> None:
        self._create_default = create_default
        self._lock = _fork.Lock()  # guards `_default`
        self._default: C | None = None

        self.from_environment: WeakValueDictionary[int, C] = WeakValueDictionary()
        """The clients that a test block redirects, by `id`."""
        self.open_blocks = 0
        """The number of test blocks that have redirected them."""
        self.adopters: list[Callable[[C], None]] = []
        """A function for each open test block. The last one gets every new client that takes its address from the environment."""

    def default(self) -> C:
        """Return the default client, which is created on first use."""
        if (client := self._default) is not None:  # every enqueue asks, and the lock costs two system calls
            return client
        with self._lock:
            if self._default is None:
                self._default = self._create_default()
            return self._default

    def replace_default(self, client: C | None) -> C | None:
        """Set the default client, and return the previous one."""
        with self._lock:
            previous = self._default
            self._default = client
            return previous

    def add_from_environment(self, client: C) -> None:
        """Register a new client that has taken its address from the environment."""
        self.from_environment[id(client)] = client
        if self.adopters:
            self.adopters[-1](client)
