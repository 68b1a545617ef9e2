"""The worker command: a supervisor that holds the session, and child processes that run the handlers.

`command` runs a dispatcher whose executor is the `pool`. The pool has a `process` for each child, and exchanges `messages` with
it. `child` is the code at the other end. A child is started by `launch`, or forked from a `template`.
"""
