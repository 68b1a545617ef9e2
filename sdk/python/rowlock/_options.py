"""The internal parts of options: the encoding of delays, backoffs and zones, and the equivalents of Celery's names."""

import difflib
import re
from collections.abc import Iterable, Mapping
from datetime import timezone, tzinfo
from typing import Any

from rowlock.errors import Duration, InvalidError, seconds

_EQUIVALENTS = {
    "delay": "enqueue(…)",
    "apply_async": "options(…).enqueue(…)",
    "delay_on_commit": "rowlock.django.enqueue_on_commit",
    "s": "new(…)",
    "si": "new(…)",
    "signature": "new(…)",
    "request": "current_task()",
    "retry": "raise RetryAfter(…)",
    "bind": "current_task()",
    "name": "kind",
    "countdown": "delay",
    "eta": "run_at",
    "expires": "ttl",
    "headers": "labels",
    "max_retries": "max_attempts, which includes the first attempt",
    "autoretry_for": "retry_on",
    "dont_autoretry_for": "retry_on",
    "retry_backoff": "backoff",
    "retry_backoff_max": "backoff",
    "default_retry_delay": "backoff",
    "time_limit": "timeout",
    "soft_time_limit": "timeout",
    "rate_limit": "the rate of a queue",
}


def celery_advice(name: str) -> str:
    """Return the end of an error message for an unknown name, or an empty string if Celery does not have it either."""
    return f": instead of Celery's {name}, use {_EQUIVALENTS[name]}" if name in _EQUIVALENTS else ""


def delay_seconds(delay: Duration) -> float:
    """Convert a delay to seconds. A negative one means now, like a time in the past."""
    signed = -seconds(delay[1:]) if isinstance(delay, str) and delay.startswith("-") else seconds(delay)
    return 0.0 if signed <= 0 else signed


def backoff_message(value: Any) -> dict[str, Any]:
    """Return a `BackoffPolicy`, or a list of delays, in the format of the API."""
    policy = value if isinstance(value, Mapping) else {"delays": value}
    if unknown := policy.keys() - {"initial", "maximum", "multiplier", "delays"}:
        raise InvalidError(f"unknown backoff option {', '.join(sorted(unknown))}: expected initial, maximum, multiplier, or delays")
    message: dict[str, Any] = {}
    for name, given in policy.items():
        if given is not None and name == "multiplier":
            message[name] = given
        elif given is not None:
            message[f"{name}_seconds"] = [seconds(d) for d in given] if name == "delays" else seconds(given)
    return message


def of_schedule(name: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return a schedule's options, with the zone as its name. Raise InvalidError for a date in place of a time."""
    given = dict(options)
    for option, time in (("starting_at", ""), ("ending_at", ", 23, 59, 59")):
        if day := re.fullmatch(r"(\d{4})-0?(\d\d?)-0?(\d\d?)", str(given.get(option)).strip()):
            raise InvalidError(
                f"{option} of schedule {name} is a date, but needs a time and a zone, "
                f"such as datetime({', '.join(day.groups())}{time}, tzinfo=ZoneInfo('Europe/Berlin'))"
            )
    if isinstance(zone := given.get("in_zone"), tzinfo):
        given["in_zone"] = "UTC" if zone is timezone.utc else getattr(zone, "key", None)
        if not given["in_zone"]:
            raise InvalidError(f"in_zone of schedule {name} needs a ZoneInfo or a name such as 'Europe/Berlin'")
    return given


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return the end of an error message that names the known option that is most like `name`, or "" if none is similar."""
    near = difflib.get_close_matches(name, known, 1)
    return f": did you mean {near[0]!r}?" if near else ""
