# Queue settings for sharing workers, returned tasks, pages, edits and last attempts. See harness.sh.

settings() { rowlock queue get reports -o json | jq '.settings | {fairness, begun_first}'; }

# editing COMMAND runs an application that sets up the queue reports, edits its tasks
# page by page, and prints the size of each page.
editing() {
  for payload in 1 2 3; do rowlock enqueue reports --payload $payload --delay 1h; done
  values "$@"
  values settings
  values "rowlock task list -o json | jq 'map({state, payload, priority})'"
}

program_python() {
  server
  cp "$PROGRAMS/editing.py" .
  export ROWLOCK_URL=$URL PYTHONPATH=$SOURCE/sdk/python
  editing python editing.py
}

program_typescript() {
  server
  build_typescript editing.mts
  export ROWLOCK_URL=$URL
  editing node editing.mjs
}

program_shell() {
  server
  work() { rowlock worker --queues reports --concurrency 1 --max-tasks "$1" --exec "$2"; }
  exits rowlock queue set reports --fairness time --begun-first
  values settings
  BEGUN=$(rowlock enqueue reports --kind begun)
  exits rowlock enqueue reports --kind new --max-attempts 1
  exits "work 1 'rowlock step wait go'"
  exits 'rowlock task signal $BEGUN go'
  exits "work 2 'echo \$ROWLOCK_KIND \$ROWLOCK_LAST_ATTEMPT \$(rowlock step last-attempt) >>ran'"
  values cat ran

  exits 'echo http://$SPARE/hook | rowlock alert put warned --queue-warnings --url-file -'
  fields rowlock alert list -o json
  for name in daily weekly; do exits rowlock schedule put $name reports --cron @yearly; done
  for action in pause resume; do
    values "rowlock schedule $action daily weekly -o json | jq 'map({name, paused})'"
  done
}

# An unstarted release keeps the task's place, and uses no attempt.
program_unstarted() {
  server
  for kind in first second; do exits rowlock enqueue reports --kind $kind; done
  SESSION=$(http POST /v1/sessions '{"worker": {"worker_id": "w", "queues": [{"queue": "reports"}]}}' | jq -er .body.session_id) || exit
  exchange() { http POST "/v1/sessions/$SESSION:exchange" "$1"; }
  lease() { exchange '{"max_tasks": 1}' | jq '.body.tasks[] | {id, token, kind, attempt, redelivered}'; }
  values lease
  RETURNED=$(pick '{outcomes: [{task_id: .id, token, released: true, unstarted: true}]}')
  fields 'exchange "$RETURNED"'
  values lease
}
