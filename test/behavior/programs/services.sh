# Circuit breakers, costs, give-up periods, combined calls and guarded retries. See harness.sh.

# texting COMMAND lets an application set up the queue texts and enqueue two tasks with a cost and a
# give-up period. Its worker, which has been started, runs them with one combined call.
texting() {
  completed() { rowlock task list --state completed -o json; }
  exits "$* enqueue"
  values "rowlock queue get texts -o json | jq .settings.breaker"
  await "completed | jq -e 'length == 2'"
  for id in $(completed | jq -r '.[].id'); do rowlock task get "$id" -o json; done >tasks
  values "jq -s 'map({cost, give_up_after_seconds, result}) | sort' tasks"
}

program_go() {
  server
  build_go texting/main.go
  ./app &
  texting ./app
}

program_python() {
  server
  cp "$PROGRAMS/texting.py" .
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  python -m rowlock worker texting --processes 1 --concurrency 2 &
  texting python texting.py
}

program_typescript() {
  server
  build_typescript texting.mts
  export ROWLOCK_URL=$URL
  node texting.mjs &
  texting node texting.mjs
}

work() { rowlock worker --queues texts --concurrency 1 --max-tasks "$1" --exec "$2"; }

program_breaker() {
  server
  breakers() { rowlock queue get texts -o json | jq .open_breakers; }
  exits rowlock queue set texts --breaker key
  for _ in 1 2 3 4 5; do rowlock enqueue texts --fair-key acme --cost 3 --retry-delays 1h; done
  exits "work 5 'exit 1'"
  values breakers
  fields rowlock queue keys texts --breaker -o json
  exits rowlock queue lift texts --fair-key acme
  values breakers
}

# A task that no worker takes expires when its period ends.
program_give_up() {
  server
  ID=$(rowlock enqueue texts --give-up-after 1s)
  await "rowlock task get $ID -o json | jq -e '.state == \"dead_letter\"'"
  values 'rowlock task get $ID -o json | jq "{state, reason, give_up_after_seconds}"'
}

program_guarded_retries() {
  server
  states() { rowlock task list -o json | jq 'map({kind, state}) | sort'; }
  CHARGE=$(rowlock enqueue texts --kind charge)
  SHIP=$(rowlock enqueue texts --kind ship --depends-on "$CHARGE")
  exits "work 1 'exit 100'"
  await "rowlock task get $SHIP -o json | jq -e '.state == \"dead_letter\"'"
  exits 'rowlock task retry $SHIP --keep-dependencies'
  values states
  exits 'rowlock task retry $CHARGE $SHIP --keep-dependencies'
  values states
  exits 'work 2 true'
  values 'http POST /v1/tasks:retry "{\"ids\": [\"$CHARGE\"], \"unfinished_only\": true}"'
}
