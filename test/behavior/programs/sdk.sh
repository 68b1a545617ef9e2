# Scripts that run the Go, Python and TypeScript applications with the SDKs in SOURCE. See harness.sh.

program_go() {
  server
  build_go app.go
  values ./app
}

program_go_embedded() {
  build_go embedded/main.go
  values ./app
  server # the command opens the application's directory
  for state in pending completed; do values "rowlock task list --state $state -o json | jq 'map({queue, payload, result})'"; done
}

program_go_declared() {
  build_go declared/main.go
  values "./app | jq '{pruned, listed: .listed | map({name, expression, task})}'"
}

program_go_joined() {
  build_go joined/main.go
  values ./app
}

http_sdk() {
  server
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  cp "$PROGRAMS/app.py" .
}

python_worker() { python -m rowlock worker app "$@" & }

program_python() {
  http_sdk
  values python app.py own_signal_handler
  rowlock key create keys
  values ROWLOCK_PAYLOAD_KEYS=keys python app.py baggage
  python_worker
  values python app.py outcomes
  values python app.py invalid_arguments
  values python app.py durable_steps
}

program_python_recycling() {
  http_sdk
  python_worker --max-tasks-per-child 1 --concurrency 1
  values python app.py recycling
}

program_python_timeout() {
  http_sdk
  python_worker --concurrency 1
  values python app.py timeout
}

program_typescript() {
  http_sdk
  build_typescript app.mts
  app() { node app.mjs "$1" | sed '/^rowlock: /d'; }
  values app outcomes
  values app cleanup
}
