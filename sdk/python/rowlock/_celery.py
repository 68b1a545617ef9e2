"""The equivalents of Celery's names, for error messages."""

_EQUIVALENTS = {
    "delay": "enqueue(…)", "apply_async": "options(…).enqueue(…)", "delay_on_commit": "rowlock.django.enqueue_on_commit",
    "s": "new(…)", "si": "new(…)", "signature": "new(…)", "request": "current_task()", "retry": "raise RetryAfter(…)",
    "bind": "current_task()", "name": "kind", "countdown": "delay", "eta": "run_at", "expires": "ttl", "headers": "labels",
    "max_retries": "max_attempts, which includes the first attempt", "autoretry_for": "retry_on", "dont_autoretry_for": "retry_on",
    "retry_backoff": "backoff", "retry_backoff_max": "backoff", "default_retry_delay": "backoff",
    "time_limit": "timeout", "soft_time_limit": "timeout", "rate_limit": "the rate of a queue",
}  # fmt: skip


def advice(name: str) -> str:
    """Return the end of an error message for an unknown name, or an empty string if Celery does not have it either."""
    return f": instead of Celery's {name}, use {_EQUIVALENTS[name]}" if name in _EQUIVALENTS else ""
