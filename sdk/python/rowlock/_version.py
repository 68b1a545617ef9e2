"""The version of the package. `make version` copies it from cmd/rowlock/VERSION."""

__version__ = "0.13.0"
