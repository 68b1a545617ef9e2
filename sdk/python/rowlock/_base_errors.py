"""The exceptions that records raise. `errors` exports them, but imports the records, because `TaskFailedError` has one."""


class RowlockError(Exception):
    """A failed call. This is the base class of all call errors."""

    __module__ = "rowlock.errors"  # its public path, which tracebacks and pickles show

    def __init__(
        self,
        message: str = "",
        *,
        status: str = "",
        reason: str = "",
        retry_after: float = 0.0,
        existing_id: str = "",
    ) -> None:
        super().__init__(message)
        self.status = status
        """The gRPC status, such as `INVALID_ARGUMENT`; empty if no server responded."""
        self.reason = reason
        """The machine-readable cause, such as `stale_token`."""
        self.retry_after = retry_after
        """The delay in seconds that the server suggests before a retry, or 0."""
        self.existing_id = existing_id
        """The task that has the unique key, with a `ConflictError`."""


class InvalidError(RowlockError, ValueError):
    """The request is invalid, so a retry cannot succeed."""

    __module__ = "rowlock.errors"
