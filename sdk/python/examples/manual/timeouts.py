"""Examples of docs/guides/timeouts.md."""

from rowlock import current_task, default_client, task


# region timeout
@task(timeout=30)  # for one task: report.options(timeout=30).enqueue()
def report() -> None:
    current_task().sleep(3600)  # slow work; raises rowlock.Stopped at the timeout


# endregion

if __name__ == "__main__":
    client = default_client()
    assert client.wait(report.options(timeout=0.1, max_attempts=1).enqueue().id).reason == "attempts_exhausted"
    receipt = report.options(delay="1h").enqueue()
    assert client.call("GET", f"/v1/tasks/{receipt.id}")["task"]["timeout_seconds"] == 30
