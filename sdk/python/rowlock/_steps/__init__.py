"""The implementation of `rowlock.steps`. ADR 24 states the rules.

`journal` is the state of one attempt. It uses `branches` to follow the handler's threads and asyncio tasks, `failures` to make
failures stand, and `store` to send requests. `execution` runs steps, `replay` orders their results, and `waiting` suspends.
`deprecated` and `details` serve only `steps.step`. `memory` replaces the server's side in tests.
"""
