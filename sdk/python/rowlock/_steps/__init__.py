"""The implementation of `rowlock.steps`. ADR 24 states the rules.

`journal` serves one attempt. Its parts share `state`: `failures` makes failures stand, `replay` orders results, and `waiting`
suspends. `branches` follows the handler's threads and asyncio tasks, `store` sends requests, and `execution` runs steps.
`checkpoints` keeps a replay from taking a value back, and `patches` chooses between the paths of a changed handler.
`deprecated` and `details` serve only `steps.step`.
"""
