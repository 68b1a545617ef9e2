"""The application before the migration."""

import os

from celery import Celery

url = f"redis+socket://{os.environ['REDIS_SOCKET']}"
app = Celery(broker=url, backend=url, task_cls="celery.contrib.django.task:DjangoTask")
app.conf.update(task_routes={"routed": {"queue": "routed"}}, timezone="Asia/Tokyo", worker_proc_alive_timeout=120)
app.conf.beat_schedule = {"tick": {"task": "tick", "schedule": 1, "options": {"queue": "ticks"}}}
app.autodiscover_tasks([__package__])
