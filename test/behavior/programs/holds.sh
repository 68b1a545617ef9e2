# The same application in each language, with holds, a fair key's limits, a patch and a step that an operator completes. See harness.sh.
#
# The handler's first run holds its task's fair key. The next one passes the patch "review" and runs the step "pay", which always fails.
# The handler returns the answer of the patch and the result of the step.
#
# The application also has commands for the fair key acme and the unique key r1 in the queue refunds: hold holds the fair key and gives
# it a limit, lift ends the hold and prints whether there was one, and complete supplies the step's result.

# refunds COMMAND runs a task on the worker that has been started.
refunds() {
  keys() { rowlock queue keys refunds -o json | jq 'map({key, pending, max_running, hold: (.hold | del(.set_by))})'; }
  exits "$* hold"
  TASK=$(rowlock enqueue refunds --kind refund --fair-key acme --unique-key r1 --payload '{}')
  values keys
  values "$* lift"
  await 'keys | jq -e ".[0].hold.reason == \"429\""'
  values keys
  values "$* lift"
  values "$* lift"
  await 'rowlock task get $TASK -o json | jq -e .step_retry_at'
  values "rowlock task get \$TASK -o json | jq '{state, step: .failing_step.step, step_retry_at}'"
  exits "$* complete"
  values "rowlock task wait \$TASK --wait-timeout 2m -o json | jq '{state, attempt, result}'"
  values "rowlock task steps \$TASK -o json | jq 'map({kind, name, state, value, supplied})'"
}

program_go() {
  server
  build_go refunding/main.go
  ./app &
  refunds ./app
}

program_python() {
  server
  cp "$PROGRAMS/refunding.py" .
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  python -m rowlock worker refunding --processes 1 &
  refunds python refunding.py
}

program_typescript() {
  server
  build_typescript refunding.mts
  export ROWLOCK_URL=$URL
  node refunding.mjs &
  refunds node refunding.mjs
}

program_shell() {
  server
  rowlock worker --queues refunds --exec "sh '$PROGRAMS/refunding.sh'" &
  app() {
    case $1 in
      hold) rowlock queue hold refunds --fair-key acme --for 1h --reason incident && rowlock queue limit refunds --fair-key acme --max-running 2 ;;
      lift) rowlock queue lift refunds --fair-key acme -o json ;;
      complete) rowlock task complete-step "$TASK" pay --result '"by hand"' ;;
    esac
  }
  refunds app
}
