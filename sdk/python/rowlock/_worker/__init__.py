"""The machinery behind `rowlock.Worker`: how a leased task reaches its handler, and how its outcome returns.

    servers ◀─ exchange ◀─ session ─▶ dispatcher ─▶ executor ─▶ runner ─▶ handler

A `session` talks to the servers in threads of its own. It keeps its leases in `held`, plans its requests in `requests`, and renews
the leases in `heartbeats`. It reports to a `listener`, the `dispatcher`, which makes every scheduling decision on one `loop`. A
`lease` waits in the `backlog`, whose size `pace` decides, until the `executor` has a slot. That is either `in_process` or the
supervisor's pool. In both, a `runner` calls the handler, and `report` turns its outcome into a message of the API.
"""
