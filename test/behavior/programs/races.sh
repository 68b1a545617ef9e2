# The same handler with a race and a checkpoint in each language. See harness.sh.
#
# The step "near" wins the race "carrier" against a timer, and creates a file near.* each time that it runs. The handler then saves the
# checkpoint "status", waits for the signal "go", and returns the winner.

# quotes COMMAND runs a task on the worker that has been started. The command waits for the checkpoint of the task in its last argument.
quotes() {
  TASK=$(rowlock enqueue quotes --kind quote --payload '{}')
  values "$* \$TASK"
  await 'rowlock task get $TASK -o json | jq -e ".state == \"blocked\""'
  exits 'rowlock task signal $TASK go'
  values "rowlock task wait \$TASK --wait-timeout 2m -o json | jq '{state, result}'"
  values "rowlock task steps \$TASK -o json | jq 'map({kind, name, state, value}) | sort_by(.name, .kind)'"
  values 'ls -d near.* | wc -l'
  values "$* \$TASK # after the end"
  exits 'rowlock task wait $TASK --checkpoint missing'
}

program_go() {
  server
  build_go quoting/main.go
  ./app &
  quotes ./app
}

program_python() {
  server
  cp "$PROGRAMS/quoting.py" .
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  python -m rowlock worker quoting --processes 1 &
  quotes python quoting.py
}

program_typescript() {
  server
  build_typescript quoting.mts
  export ROWLOCK_URL=$URL
  node quoting.mjs &
  quotes node quoting.mjs
}

program_shell() {
  server
  rowlock worker --queues quotes --exec "sh '$PROGRAMS/quoting.sh'" &
  quotes rowlock task wait -o json --checkpoint status
}
