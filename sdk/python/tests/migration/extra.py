"""Tasks in a module that the applications only import."""

import celery

import rowlock


@celery.shared_task(name="extra")
def old():
    return "ran"


@rowlock.task(kind="extra")
def new():
    return "ran"
