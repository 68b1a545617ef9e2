# The same application in each language, with a failure handler, a step's stream and kept step values. See harness.sh.
#
# The task "invite" streams and returns a long text in the step "draft". It then fails unless its user is ada. Its failure handler,
# "sorry", returns the user and what it knows of the failure.
#
# The application also has commands: configure sets up the queue invites, invite USER enqueues a task and prints its ID, read ID prints the
# length of the result that ends the stream, and delete ID deletes a task only if it is a dead letter.

# invites COMMAND runs two tasks on the worker that has been started.
invites() {
  exits "$* configure"
  values "rowlock queue get invites -o json | jq '.settings | {dead_letter_retention_seconds, keep_step_values}'"
  SENT=$("$@" invite ada)
  values "rowlock task wait \$SENT --wait-timeout 2m -o json | jq '{state, on_failure}'"
  values "$* read \$SENT"
  FAILED=$("$@" invite bob)
  handled() { rowlock task list --kind sorry --state completed -o json; }
  await 'handled | jq -e "length > 0"'
  values "handled | jq 'map({queue, payload, result, failure: (.failure | del(.error))})'"
  exits "$* delete \$FAILED"
  exits 'rowlock task get $FAILED'
}

program_go() {
  server
  build_go inviting/main.go
  ./app &
  invites ./app
}

program_python() {
  server
  cp "$PROGRAMS/inviting.py" .
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  python -m rowlock worker inviting --processes 1 &
  invites python inviting.py
}

program_typescript() {
  server
  build_typescript inviting.mts
  export ROWLOCK_URL=$URL
  node inviting.mjs &
  invites node inviting.mjs
}

# A failure task waits for room in its handler's queue, and outlives its dead letter.
program_shell() {
  server
  failures() { rowlock task list --kind sorry --state "$1" -o json | jq 'map({queue, priority, payload, result, failure})'; }
  exits rowlock queue set invites --dead-letter-retention 1s --keep-step-values
  exits rowlock queue set ops --max-tasks 1
  exits rowlock enqueue ops
  exits rowlock enqueue invites --kind invite --payload 7 --priority 8 --on-failure sorry --on-failure-queue ops
  exits "rowlock worker --queues invites --max-tasks 1 --exec 'exit 100'"
  await 'rowlock dlq list -o json | jq -e "length == 0"'
  values failures blocked
  exits rowlock worker --queues ops --max-tasks 1 --exec true
  exits "rowlock worker --queues ops --failure-kinds sorry --max-tasks 1 --exec 'env | grep ^ROWLOCK_FAILED_ >variables; cat'"
  values sort variables
  values failures completed
}
