"""The implementation of `rowlock.steps`. ADR 24 states the rules.

`journal` is the state of one attempt. It uses `branches` to follow the handler's threads and asyncio tasks, `dependence` to decide
which failures stand, and `store` to send requests. `execution` runs steps, after `replay` has allowed it, and `waiting` suspends.
`memory` replaces the server's side in tests.
"""
