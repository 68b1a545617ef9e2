from celery import signals
from celery.exceptions import SoftTimeLimitExceeded

from tests.migration import extra, ledger  # noqa: F401
from tests.migration.old.celery import app


@app.task
def act(key, what):
    return ledger.act(key, what)


@app.task(autoretry_for=(OSError,), max_retries=4, default_retry_delay=0)
def listed(key, what):
    return ledger.act(key, what)


@app.task(autoretry_for=(Exception,), dont_autoretry_for=(KeyError,), default_retry_delay=0)
def excluded(key, what):
    return ledger.act(key, what)


@app.task(bind=True, default_retry_delay=3600)
def again(self, first=True):
    if first:
        raise self.retry(countdown=0.1, kwargs={"first": False})
    return self.request.retries


@app.task(soft_time_limit=2)
def soft(key):
    try:
        ledger.act(key, "wait")
    except SoftTimeLimitExceeded:
        return "partial"


@app.task(rate_limit="1/h")
def limited(): ...


@app.task(bind=True)
def progress(self, key):
    self.update_state(state="HALFWAY", meta={"rows": 40})
    ledger.act(key, "wait")


@app.task
def receive(result):
    return result


@app.task
def on_error(request, error, traceback):
    ledger.note(request.args[0], type(error).__name__)


@app.task(name="handled")
def handled(key):
    raise KeyError


@signals.task_failure.connect
def failed(sender, exception, args, **_):
    if sender.name == "handled":
        ledger.note(args[0], type(exception).__name__)


@app.task
def nest(key):
    act.delay(key, "inner")
    ledger.note(key, "outer")


@app.task(name="hooked")
def hooked(): ...


@signals.task_prerun.connect
@signals.task_postrun.connect
def around(task, **_):
    if task.name == "hooked":
        ledger.act("old/around", "KeyError")


@signals.worker_process_init.connect
def start(**_):
    ledger.act("old/start", "KeyError")
