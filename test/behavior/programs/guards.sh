# The defaults that keep work from being lost or repeated, and their overrides. See harness.sh.

work() { rowlock worker --queues shop --concurrency 1 --max-tasks "$1" --exec "$2"; }
states() { rowlock task list --state "$1" -o json | jq 'map({kind, reason}) | sort'; }

# shipping COMMAND runs an application with the IDs of a completed task and of a task whose parent has failed. It retries each without and
# with the override, and prints whether it succeeded. It then enqueues a task with values that JSON lacks, and prints what its handler got.
shipping() {
  PACK=$(rowlock enqueue shop --kind pack)
  CHARGE=$(rowlock enqueue shop --kind charge)
  SHIP=$(rowlock enqueue shop --kind ship --depends-on "$CHARGE")
  exits "work 2 '[ \$ROWLOCK_KIND = pack ] || exit 100'"
  await "rowlock task get $SHIP -o json | jq -e '.state == \"dead_letter\"'"
  values "$* \$PACK \$SHIP"
  values states pending
}

program_go() {
  server
  build_go shipping/main.go
  shipping ./app
}

program_python() {
  server
  cp "$PROGRAMS/shipping.py" .
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  python -m rowlock worker shipping --processes 1 &
  shipping python shipping.py
}

program_typescript() {
  server
  build_typescript shipping.mts
  export ROWLOCK_URL=$URL
  shipping node shipping.mjs
}

program_signals() {
  server
  steps() { rowlock task steps "$ORDER" -o json | jq 'map({name, state})'; }
  HANDLER='rowlock step exec draft -- true && rowlock step wait approval && exit 100'
  ORDER=$(rowlock enqueue shop)
  exits 'work 1 "$HANDLER"'
  exits 'rowlock task signal $ORDER approval'
  exits 'work 1 "$HANDLER"'
  exits 'rowlock task retry $ORDER --from-step draft'
  exits 'rowlock task retry $ORDER --from-step draft --signals keep'
  values steps
  exits 'work 1 "$HANDLER"'
  exits 'rowlock task retry $ORDER --from-step draft --signals discard'
  values steps
}

program_keys() {
  server
  for kind in invoice ship; do
    exits rowlock enqueue keys --kind $kind --unique-key order-7
    exits rowlock enqueue keys --kind $kind --request-id order-8
  done

  # The first run debounces itself, and then fails.
  DEBOUNCE='rowlock enqueue shop --kind index --unique-key page --unique-mode debounce --delay 1ms'
  exits '$DEBOUNCE'
  exits 'work 1 "rowlock task get \$($DEBOUNCE) -o json >successor; exit 1"'
  values "jq '{state, predecessor}' successor"
  values states cancelled
}

program_batch() {
  server
  outcome() { rowlock batch get "$BATCH" -o json | jq '{state, outcome, failed_task_id, on_success: .on_success.state}'; }
  BATCH=$(rowlock batch create night --on-success shop/total -o json | jq -er .id) || exit
  PART=$(rowlock enqueue shop --kind part --batch "$BATCH")
  exits 'rowlock batch close $BATCH'
  exits "work 1 'exit 100'"
  values outcome
  exits 'rowlock batch wait $BATCH --wait-timeout 2m'
  exits 'rowlock task retry $PART'
  exits 'work 2 true'
  values outcome
}

program_workflow() {
  server
  echo '{"queue": "shop", "tasks": [{"ref": "charge", "kind": "charge"}, {"ref": "ship", "kind": "ship", "dependencies": ["charge"],
    "on_parent_failure": "cancel"}]}' >order.json
  exits rowlock workflow submit order.json
  WORKFLOW=$(rowlock workflow list -o json | jq -er '.[0].id') || exit
  exits "work 1 'exit 100'"
  values states dead_letter
  exits 'rowlock workflow cancel $WORKFLOW'
  values states cancelled
  values 'rowlock workflow get $WORKFLOW -o json | jq .state'
}

program_backfill() {
  server
  backfill() { rowlock schedule backfill daily --from 2020-01-01 --to 2020-01-02 -o json "$@"; }
  exits rowlock schedule put daily shop --cron @daily --zone UTC
  exits rowlock schedule pause daily
  values backfill
  exits "work 1 'exit 100'"
  values backfill
  values states dead_letter
  values backfill --rerun
}

program_dropped_result() {
  server
  ID=$(rowlock enqueue shop)
  exits "work 1 'seq 300000'"
  values 'rowlock task get $ID -o json | jq "{state, result_dropped}"'
}

program_records() {
  server
  for limit in 5 10; do exits rowlock queue set shop --max-running $limit; done
  values "rowlock audit list -o json | jq 'map(.changes // empty)'"
  exits "http POST /v1/sessions '{\"worker\": {\"worker_id\": \"gone\", \"queues\": [{\"queue\": \"shop\"}]}}'"
  exits rowlock workers evict gone --yes
  values "rowlock workers list --lost -o json | jq 'map({worker_id, state, lost_reason})'"
  columns rowlock workers list --lost
}

program_poll() {
  server
  DONE=$(rowlock enqueue shop)
  exits work 1 true
  WAITING=$(rowlock enqueue shop)
  fields 'http POST /v1/tasks:poll "{\"waits\": [{\"id\": \"$DONE\"}, {\"id\": \"$WAITING\"}]}"'
  values "pick '.body.statuses | map({state, done: .response.done})'"
}
