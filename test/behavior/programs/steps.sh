# The same handler with steps.run in each language. See harness.sh.
#
# Its payload names an outcome. It runs the step "reserve" and then the step "charge", which notes its idempotency key in OUTCOME.charge:
#   success    charge succeeds.
#   flaky      charge fails twice, and then succeeds.
#   exhausted  charge always fails.
#   permanent  charge fails permanently.
#   replay     charge fails permanently, and the handler catches that. It then fails once outside the steps, so that both are replayed.

# bookings runs a task for each outcome on the worker that has been started.
bookings() {
  for outcome in success flaky exhausted permanent replay; do
    : >"$outcome.seen"
    rowlock enqueue bookings --kind book --payload "{\"outcome\":\"$outcome\"}" --max-attempts 3 --retry-delays 10ms >"$outcome.id"
  done
  for outcome in success flaky exhausted permanent replay; do
    values "rowlock task wait \$(<$outcome.id) --wait-timeout 2m -o json | jq '{state, reason, result}'"
    values "rowlock task steps \$(<$outcome.id) -o json | jq 'map({kind, name, state, value, error})'"
    values "jq -Rn '[inputs] | {calls: length, keys: unique | length}' $outcome.charge"
    values cat "$outcome.reserve" "$outcome.seen"
  done
}

program_go() {
  server
  build_go booking/main.go
  ./app &
  bookings
}

program_python() {
  server
  cp "$PROGRAMS/booking.py" .
  ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python python -m rowlock worker booking --processes 1 &
  bookings
}

program_typescript() {
  server
  build_typescript booking.mts
  ROWLOCK_URL=$URL node booking.mjs &
  bookings
}

program_shell() {
  server
  rowlock worker --queues bookings --exec "sh '$PROGRAMS/booking.sh'" &
  bookings
}
