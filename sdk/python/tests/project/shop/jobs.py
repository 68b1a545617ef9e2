"""Tasks of django.tasks."""

import os
import sys
from contextlib import suppress

from django.db import transaction
from django.dispatch import receiver
from django.tasks import signals, task

from rowlock import steps
from shop.orders.models import Order


class OutOfStock(Exception):
    pass


@task
def add(*numbers, start=0):
    return sum(numbers, start)


@task
def echo(value):
    return value


@task
async def customer_of(order):
    return (await Order.objects.aget(pk=order)).customer


@task
def reserve():
    raise OutOfStock("no tea")


@task
async def reserve_async():
    raise OutOfStock("no coffee")


@task
@transaction.atomic
def decorated(value):
    return len(value)


@task
def leave():
    sys.exit(3)


@task(backend="immediate")
def not_moved():
    return "moved"


@task(backend="selective")
def picky(problem):
    if problem == "result":
        return object()
    raise {"listed": KeyError, "other": ValueError}[problem]


@task(backend="retrying", takes_context=True)
def flaky(context):
    if context.attempt < 3:
        raise KeyError("not yet")
    return [context.attempt, context.task_result.id]


@task
def approved_order(customer):
    order = steps.run("create", lambda: Order.objects.create(customer=customer).pk)
    with suppress(BaseException):
        return [Order.objects.filter(customer=customer).count(), Order.objects.get(pk=order).customer, steps.wait("approval")]


@task
def hides_a_journal_error():
    with suppress(Exception):
        steps.run("unstorable", object)


@receiver([signals.task_started, signals.task_finished])
def record(sender, task_result, **kwargs):
    with open(f"{os.environ['SHOP_DATABASE']}-{task_result.id}", "a") as log:
        print(task_result.status, *[e.__name__ for e in sys.exc_info()[:1] if e], file=log)
