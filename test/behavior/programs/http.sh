# Scripts that use the HTTP API. See harness.sh.

post() { values "http POST $1 '${2:-"{}"}'"; }

program_producer() {
  server
  post /v1/tasks '{"tasks":[{"queue":"h","payload_json":{"a":1}},{"queue":"h","unique_key":"u"},{"queue":"h","unique_key":"u"}]}'
  TASK=$(pick '.body.results[0].task_id')
  for body in '{' '{"tasks":[]}' '{"tasks":[{"queue":"h","nope":1}]}' '{"tasks":[{"queue":"*"}]}'; do post /v1/tasks "$body"; done
  post /v1/producers
  for path in 'tasks/$TASK' 'tasks/$TASK:explain' tasks/zz tasks/000000000ZZZZ {queues,schedules,workers}/missing missing; do
    values http GET "/v1/$path"
  done
  for path in '/v1/tasks?queue=h' '/v1/tasks?limit=5000' /v1/{queues,queues/h,status,members} /healthz /readyz; do
    fields http GET "$path"
  done
  fields "http PUT /v1/queues/h '{\"settings\":{\"max_tasks\":\"1\"}}'"
  post /v1/tasks '{"tasks":[{"queue":"h"}]}'
  for action in pause resume drain purge; do fields http POST /v1/queues/h:$action {}; done

  values "http PUT /v1/schedules/s '{\"spec\":{\"expression\":\"0 1 29 2 *\"},\"task\":{\"queue\":\"reports\"}}'"
  for action in trigger trigger; do post /v1/schedules/s:$action; done
  for action in pause resume; do fields http POST /v1/schedules/s:$action {}; done
  for path in schedules schedules/s/history; do fields http GET /v1/$path; done
  values http DELETE /v1/schedules/s

  post /v1/workflows '{"name":"o","tasks":[{"ref":"a","queue":"s"},{"ref":"b","queue":"s","dependencies":[{"ref":"a"}]}]}'
  post /v1/batches '{"name":"n","on_success":{"queue":"done"}}'; BATCH=$(pick .body.batch.id)
  for action in close cancel; do post "/v1/batches/\$BATCH:$action"; done
  for path in workflows batches; do values http GET /v1/$path; done
  post /v1/operations:count '{"action":"cancel","selection":{"queue":"s"}}'
  fields "http POST /v1/operations '{\"action\":\"cancel\",\"selection\":{\"queue\":\"s\"}}'"

  for _ in 1 2; do post /v1/tasks '{"tasks":[{"queue":"once"}],"request_id":"r1"}'; done
  values "http GET /v1/tasks?queue=once | jq '{tasks: .body.tasks | length}'"
}

session() { post /v1/sessions '{"worker":{"worker_id":"sh","queues":[{"queue":"h"}]}}'; SESSION=$(pick .body.session_id); }

program_worker() {
  server
  for _ in 1 2 3 4; do rowlock enqueue h --payload 1 --max-attempts 1; done
  session
  for action in complete fail snooze release; do
    values "http POST /v1/sessions/\$SESSION:lease {} # to $action"
    case $action in fail) more='error: "x"' ;; snooze) more='delay_seconds: 3600' ;; *) more= ;; esac
    TASK=$(pick '.body.tasks[0].id') BODY=$(pick ".body.tasks[0] | {token} + {$more}")
    for _ in 1 2; do values "http POST /v1/tasks/\$TASK:$action \"\$BODY\""; done
  done
  post '/v1/sessions/$SESSION:heartbeat'
  for path in workers/sh dead-letter-groups; do fields http GET /v1/$path; done
  exits rowlock workers drain sh
  values 'http DELETE /v1/sessions/$SESSION'
  post '/v1/sessions/$SESSION:lease'
}

program_steps() {
  server
  exits rowlock queue set h --max-bytes 16KiB
  for key in a b c d; do TASK=$(rowlock enqueue h --unique-key $key); done
  session
  http POST "/v1/sessions/$SESSION:lease" '{"max_tasks":4}' >leased
  # record_steps NAME BYTES records a step for each task, and counts the refusals.
  record_steps() {
    jq -c ".body.tasks[] | {writes: [{task_id: .id, token, kind: \"step\", name: \"$1\", value_json: (\"x\" * $2)}]}" leased |
      while read -r body; do http POST /v1/journals:write "$body"; done |
      jq -s '{sent: length, refused: map(select(.status != 200 or .body.results[0].error)) | length}'
  }
  values record_steps reserve 10
  values 'http GET /v1/tasks/$TASK/steps'
  for payload in 1 1 2; do post /v1/tasks:signal '{"queue":"h","unique_key":"a","name":"go","payload_json":'$payload'}'; done
  values record_steps fetch 20000
  values record_steps charge 10
}

# A worker without threads chooses its session's time to live, retries a step, and saves a checkpoint. Another one loses its lease.
program_own_worker() {
  server
  TASK=$(rowlock enqueue h) LOST=$(rowlock enqueue lost)
  post /v1/sessions '{"worker":{"worker_id":"gone","queues":[{"queue":"lost"}]},"ttl_seconds":5}'; SESSION=$(pick .body.session_id)
  exits 'http POST /v1/sessions/$SESSION:lease [] | jq -e .body.tasks[0]'
  for ttl in 90000 3600; do post /v1/sessions '{"worker":{"worker_id":"sh","queues":[{"queue":"h"}]},"ttl_seconds":'$ttl'}'; done
  http POST "/v1/sessions/$(pick .body.session_id):lease" {} >leased
  write() { http POST /v1/journals:write "$(jq -c ".body.tasks[0] | {writes: [{task_id: .id, token, $1}]}" leased)"; }
  values "write 'kind: \"sleep\", name: \"ship (retry)\", seconds: 3600'"
  values "write 'kind: \"step\", name: \"ship\", error: \"busy\", attempt: 1'"
  values "write 'kind: \"checkpoint\", name: \"status\", value_json: \"paid\"'"
  values "http GET /v1/tasks/\$TASK:wait?checkpoint=status | jq '.body | {done, checkpoint, checkpoint_json}'"
  values "rowlock task get \$TASK -o json | jq '{failing_step, step_errors, errors}'"
  await 'rowlock task get $LOST -o json | jq -e ".state == \"pending\""'
  values "rowlock task get \$LOST -o json | jq '{attempt, worker_deaths}'"
  exits 'rowlock task explain $LOST -o json | grep lost_leases'
  values "http GET '/v1/tasks?states%5B%5D=pending' | jq '.body.tasks | map({queue})'"
}

# An operator holds tasks and limits a fair key, and a producer finds its task by its unique key.
program_holds() {
  server
  post /v1/tasks '{"tasks":[{"queue":"h","kind":"export","fair_key":"acme","unique_key":"u"}]}'
  for target in '{"fair_key":"acme"}' '{"kind":"export"}' '{}'; do post /v1/queues/h:hold '{"target":'$target',"for_seconds":3600}'; done
  post /v1/queues/h:limit '{"keys":[{"fair_key":"acme","max_running":2}]}'
  values http GET /v1/queues/h/keys
  columns rowlock queue keys h
  for _ in 1 2; do post /v1/queues/h:lift '{"target":{"kind":"export"}}'; done
  post /v1/tasks:reschedule '{"queue":"h","unique_key":"u","delay_seconds":3600}'
  values "rowlock task get --queue h --unique-key u -o json | jq '{state, kind}'"
  post /v1/tasks:cancel '{"queue":"h","unique_key":"u"}'
  values "http GET '/v1/tasks:get?queue=h&unique_key=u'"
}
