import os

import django

INSTALLED_APPS = ["rowlock.django", "shop.orders", "shop.mail"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SHOP_DATABASE"]}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
BACKEND = "rowlock.django.backend.RowlockBackend"
TASKS = {
    "default": {"BACKEND": BACKEND, "QUEUES": ["default", "reports"]},
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
    "retrying": {"BACKEND": BACKEND, "OPTIONS": {"max_attempts": 3, "backoff": [0.01]}},
    "selective": {"BACKEND": BACKEND, "OPTIONS": {"max_attempts": 2, "backoff": [0.01], "retry_on": [KeyError, TypeError]}},
}
ROWLOCK_IMPORTS = ["shop.jobs"] if django.VERSION >= (6, 0) else []
