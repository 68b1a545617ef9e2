// Command rowlock is the single Rowlock binary: the server, the worker, and the tools for producers
// and operators.
//
// Each command group is a package with the same name, and root.go assembles them. In addition:
//
//   - Package cli has the shared code. Its settings.go resolves flags, environment, config file and
//     defaults, and its exit.go maps errors to exit codes.
//   - Package internal/render formats responses as tables, JSON and YAML.
//   - Packages internal/backup, doctor and taskfile implement work that takes more than one request.
//   - Main, in main.go, runs the program as a value, for both main and the tests.
//
// Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 refused, 5 server unavailable or
// timed out.
package main
