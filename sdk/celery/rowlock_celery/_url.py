"""The broker URL: rowlock://[:TOKEN@]HOST[:PORT][,HOST[:PORT]...][/PREFIX][?OPTION=VALUE&...].

No error quotes the URL or a part of it, because a token that is misplaced or not escaped can be in any part.
"""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, field, replace
from urllib.parse import parse_qsl, unquote

from rowlock._config import DEFAULT_PORT, Advice
from rowlock.errors import InvalidError

SCHEME = "rowlock://"
OPTIONS = ("dead_letter_days", "priority", "timeout", "tls", "ttl")
DAY = 86400

ADVICE = Advice(
    set_address="correct the hosts in broker_url",
    set_port="Set the HTTP port, 7302 by default, in broker_url",
    check_address="Check the host and the HTTP port in broker_url, 7302 by default",
    authority_settings="ROWLOCK_TLS_CA",
    certificate_settings="ROWLOCK_TLS_CERT and ROWLOCK_TLS_KEY",
    turn_on_tls="add tls=true to broker_url, and set ROWLOCK_TLS_CA if the servers have their own authority",
    turn_off_tls="remove tls=true from broker_url, and unset ROWLOCK_TLS_CA and ROWLOCK_TLS_CERT",
)

_HOST = re.compile(r"(?P<name>[\w.-]+|\[[0-9A-Fa-f:.]+\])(:(?P<port>[0-9]{1,5}))?")
_PREFIX = re.compile(r"([A-Za-z0-9][A-Za-z0-9._-]{0,63})?")


@dataclass(frozen=True)
class Settings:
    """The content of a broker URL. Durations are in seconds."""

    hosts: tuple[str, ...]
    """Each is `host:port`. If there is none, the SDK reads the addresses from the environment."""
    token: str = field(repr=False)
    prefix: str
    """What the names of the Rowlock queues start with, including the dot."""
    tls: bool
    highest_priority_first: bool
    """The order of RabbitMQ. With Redis, 0 is first."""
    timeout: float
    """How long a producer retries while the servers are unavailable."""
    session_ttl: float
    """0 selects the servers' setting."""
    dead_letter_retention: float
    """What a worker sets on a queue that has none. With 0, it sets nothing."""


def parse(url: str) -> Settings:
    """Parse a URL, or several that are separated by semicolons and name members of one cluster."""
    first, *others = (_parse_one(part.strip()) for part in url.split(";") if part.strip())
    hosts = first.hosts
    for other in others:
        if replace(other, hosts=first.hosts) != first:
            raise _invalid("its alternatives name one cluster, so they may differ only in their hosts")
        hosts += other.hosts
    return replace(first, hosts=hosts)


def masked(url: str, mask: str = "**") -> str:
    """Return a URL for logs, without its token and options."""
    _, at, rest = url.removeprefix(SCHEME).rpartition("@")
    credentials = f":{mask}@" if at else ""
    return SCHEME + credentials + rest.partition("?")[0]


def _parse_one(url: str) -> Settings:
    if not url.startswith(SCHEME):
        raise _invalid(f"it must start with {SCHEME}")
    credentials, _, rest = url.removeprefix(SCHEME).rpartition("@")
    if credentials and not credentials.startswith(":"):
        raise _invalid(f"Rowlock has no user names, so write {SCHEME}:TOKEN@HOST")
    location, _, query = rest.partition("?")
    hosts, _, path = location.partition("/")
    prefix = path.strip("/")
    if not _PREFIX.fullmatch(prefix):
        raise _invalid("its path must have at most 64 letters, digits, dots, underscores and hyphens")

    options = dict(parse_qsl(query, keep_blank_values=True))
    if not options.keys() <= set(OPTIONS):
        raise _invalid(f"it has an unknown option. The options are {', '.join(OPTIONS)}")
    return Settings(
        hosts=tuple(_parse_host(host.strip()) for host in hosts.split(",")) if hosts else (),
        token=unquote(credentials[1:]),
        prefix=f"{prefix}." if prefix else "",
        tls=_choice(options, "tls", ("false", "true")) == "true",
        highest_priority_first=_choice(options, "priority", ("redis", "amqp")) == "amqp",
        timeout=_number(options, "timeout", default=5, least=0, most=DAY),
        session_ttl=_number(options, "ttl", default=0, least=1, most=DAY),
        dead_letter_retention=_number(options, "dead_letter_days", default=14, least=0, most=3650) * DAY,
    )


def _parse_host(text: str) -> str:
    match = _HOST.fullmatch(text)
    port = int(match["port"] or DEFAULT_PORT) if match else 0
    if not match or not 0 < port < 65536:
        raise _invalid("each of its hosts must be HOST or HOST:PORT")
    return f"{match['name']}:{port}"


def _choice(options: dict[str, str], name: str, values: tuple[str, ...]) -> str:
    """Return an option whose default is the first of its values."""
    value = options.get(name, values[0])
    if value not in values:
        raise _invalid(f"{name} must be {' or '.join(values)}")
    return value


def _number(options: dict[str, str], name: str, *, default: float, least: float, most: float) -> float:
    if name not in options:
        return default
    try:
        value = float(options[name])
    except ValueError:
        value = math.nan
    if not least <= value <= most:
        raise _invalid(f"{name} must be a number from {least} to {most}")
    return value


def _invalid(problem: str) -> InvalidError:
    return InvalidError(f"invalid broker URL: {problem}")
