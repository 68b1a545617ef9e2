"""The implementation of `rowlock.steps`.

`journal` is the state of one attempt, `store` sends its requests, and `memory` replaces the server's side in tests.
"""
