# Scripts that use the command line. See harness.sh.

# work QUEUE CALLS runs the tasks of a queue with a script that notes its calls.
work() {
  cat >handler <<'END'
#!/bin/sh
env | grep ^ROWLOCK_ | cut -d= -f1 >>variables
echo "$ROWLOCK_KIND $ROWLOCK_ATTEMPT $(cat)" >>calls
case $ROWLOCK_KIND in
  quiet) echo 'row 7'; exit 3 ;;
  loud) echo out; echo boom >&2; exit 1 ;;
  permanent) echo no >&2; exit 100 ;;
  *) echo hello >&2; echo '{"ok":true}' ;;
esac
END
  chmod +x handler
  rowlock worker --queues "$1" --name w1 --concurrency 1 --exec ./handler --log-level error >&2 &
  await "((\$(wc -l <calls) >= $2))"
  await "rowlock task list --queue $1 -o json | jq -e 'all(.state | IN(\"completed\", \"dead_letter\", \"cancelled\"))'"
  kill $! && wait $!
}

# names turns lines into the keys of an object, so that further lines are not a difference.
names() { jq -Rn '[{(inputs): true}] | add'; }

# metrics URL prints the types and label names of the metrics whose names start with rowlock_PATTERN.
metrics() { curl -s "$1/metrics" | sed -nE "s/^# TYPE (rowlock_($2))/\1/p; /^rowlock_($2)/ { s/=\"[^\"]*\"//g; s/ .*//p }" | names; }

program_enqueue() {
  server
  values rowlock enqueue later --delay 1h --unique-key k1; LATER=$OUT
  values rowlock enqueue later --delay 1h --unique-key k1
  values rowlock enqueue later --delay 1h --unique-key k1 --unique-mode return -o json
  printf '{"payload":1}\n{"payload":2,"delay_seconds":3600}\n' >in.jsonl
  exits rowlock enqueue lines --from-file in.jsonl
  values rowlock task list --queue lines -o json
  values "rowlock enqueue 'bad name'"
  values "rowlock enqueue mail --payload '{'"
  values rowlock task get 00000000ZZZZZ
  values rowlock queue get missing
  values 'rowlock task explain $LATER -o json'
  values rowlock task export --queue later
  columns rowlock task list
  columns rowlock queue list
  fields rowlock queue list -o json
  for action in 'reschedule --delay 2h' 'move --to other' cancel cancel retry cancel delete 'delete --yes'; do
    values "rowlock task $action \$LATER -o json"
  done
  for action in pause drain; do fields rowlock queue $action lines -o json; done
  values rowlock enqueue lines
  fields rowlock queue resume lines -o json
  values rowlock queue purge lines --yes -o json
  exits 'rowlock queue list --addr $SPARE --call-timeout 500ms'

  debounce() { rowlock enqueue index --delay 1h --unique-key page --unique-mode debounce -o json "$@"; }
  values debounce --kind a --payload 1 --label customer=42
  values debounce --kind a --payload 2
  values "rowlock task list --queue index -o json | jq '.[] | {kind, payload, labels}'"
  values debounce --kind b --payload 3
  values "rowlock task list --queue index -o json | jq 'map({kind, payload})'"
  exits rowlock queue delete lines --yes

  printf 'to,n\na,1\nb,2\n' >in.csv
  values rowlock enqueue csv --from-file in.csv -o json
  values rowlock task list --queue csv -o json; ROW=$(pick '.[0].id')
  values 'rowlock task edit $ROW --priority 3 -o json'
}

program_exec() {
  server
  values rowlock queue set mail --max-attempts 2 --retry-delays 10ms --timeout 5m --max-tasks 1000 -o json
  for kind in good quiet loud permanent; do
    values "rowlock enqueue mail --kind $kind --payload '{\"to\":\"ada\"}' --label kind=$kind"; declare "$kind=$OUT"
  done
  exits work mail 6
  values sort calls
  values 'names <variables'
  for kind in good quiet loud permanent; do
    values "rowlock task get \$$kind -o json"
    values "pick '{error: .errors[0].message}' # of $kind"
    fields "rowlock task wait \$$kind -o json"
    values "rowlock task explain \$$kind -o json"
  done
  values 'rowlock task get $good -o yaml | grep -o "^[a-z_]*:" | names'
  for list in 'dlq list' 'dlq groups' 'task list --state completed'; do
    columns rowlock "$list"
    fields rowlock "$list" -o json
  done
  fields 'rowlock dlq get $loud -o json'
  fields rowlock dlq export
  values rowlock task export --state completed
  fields rowlock dlq retry --queue mail --dry-run -o json
  values rowlock dlq retry --queue mail --kind quiet --yes -o json
  columns rowlock operation list
  fields rowlock operation list -o json
  exits 'rowlock task retry $good'
  values 'rowlock task retry $good --unfinished-only=false -o json'
  exits rowlock dlq purge --queue mail
  values rowlock dlq purge --queue mail --yes -o json

  exits 'rowlock task logs $good'

  columns rowlock task search ada
  values "rowlock task search ada -o json | jq 'map(.kind)'"
  values "rowlock task list --where 'labels.kind == \"quiet\"' -o json | jq 'map(.kind)'"
}

# Each task has one attempt, so the endpoint must be called once, whatever it answers.
program_webhook() {
  server
  node -e '
    http.createServer((request, response) => request.resume().on("end", () => {
      const answer = request.url.slice(1);
      if (request.method === "POST") fs.appendFileSync(answer, JSON.stringify(request.headers) + "\n");
      answer === "crash" ? request.socket.destroy() : response.writeHead(Number(answer) || 200).end("{}");
    })).listen(process.argv[1], "127.0.0.1")' "${SPARE#*:}" &
  await curl "$SPARE"
  answers='200 401 404 422 500 502 crash'
  for answer in $answers; do
    rowlock enqueue "$answer" --kind charge --payload 1 --max-attempts 1 >"$answer.id"
    rowlock worker --queues "$answer" --http "http://$SPARE/$answer" --log-level error &
  done
  for answer in $answers; do
    values "rowlock task wait \$(<$answer.id) -o json | jq '{state, result}'"
    values "jq -s '{called_once: (length == 1)}' $answer"
  done
  fields cat 200
}

program_schedules() {
  server
  # The schedules are due once in four years, so that only the script starts them.
  fields "rowlock schedule put leap reports --cron '30 2 29 2 *' --zone Europe/Berlin --kind build --payload 1 -o json"
  values rowlock schedule trigger leap -o json
  values "rowlock schedule get leap -o json | jq 'del(.health, .next_times)'"
  values rowlock schedule get missing
  for list in list 'history leap'; do
    columns rowlock schedule "$list"
    fields rowlock schedule "$list" -o json
  done
  values rowlock schedule backfill leap --from 2020-01-01T00:00:00Z --to 2020-12-01T00:00:00Z -o json
  for action in pause resume; do fields rowlock schedule $action leap -o json; done

  fields "rowlock schedule put weekly reports --cron '0 9 * * mon' --dry-run -o json"
  fields rowlock schedule set leap --jitter 1m -o json
  values 'rowlock schedule export | tee schedules.json'
  values rowlock schedule apply -f schedules.json -o json
  exits rowlock schedule delete leap
  exits rowlock schedule delete leap --yes

  printf 'HOME=/srv\nA=b\n0 3 * * * /usr/bin/backup --all\n*/5 * * * * cd /x && ./poll 50%%x\n' >crontab
  values 'rowlock schedule import crontab --zone UTC | tee imported.json'
  exits rowlock schedule apply -f imported.json

  exits "rowlock schedule put latest builds --cron '0 4 29 2 *' --overlap replace-waiting --ttl 1h"
  for _ in 1 2; do values rowlock schedule trigger latest -o json; done
  for state in cancelled pending; do values "rowlock task list --queue builds --state $state -o json | jq 'map({reason})'"; done
  values "rowlock schedule set latest --ttl 0 -o json | jq '{overlap, ttl: .task.ttl_seconds}'"

  exits "rowlock schedule pause latest --reason 'until the review'"
  values "rowlock schedule list --paused -o json | jq 'map({name, pause: .health.pause})'"
  exits "rowlock schedule put failing payroll --cron '0 5 29 2 *' --max-attempts 1"
  exits rowlock schedule trigger failing
  exits rowlock worker --queues payroll --max-tasks 1 --exec false
  exits "rowlock schedule acknowledge failing --reason 'paid by hand' --yes"
  fields "rowlock schedule get failing -o json | jq .health"
}

program_workflows() {
  server
  echo '{"name": "order", "tasks": [{"ref": "a", "queue": "shop", "kind": "a"},
    {"ref": "b", "queue": "shop", "kind": "b", "dependencies": [{"ref": "a"}]},
    {"ref": "c", "queue": "shop", "kind": "c", "dependencies": [{"ref": "b", "when": "failure"}]}]}' >order.json
  values rowlock workflow submit order.json -o json
  values rowlock workflow list -o json; WORKFLOW=$(pick '.[0].id')
  values rowlock batch create import --on-success shop/done; BATCH=$OUT
  values 'rowlock enqueue shop --kind row --batch $BATCH'
  values 'rowlock batch close $BATCH -o json'
  exits work shop 4
  values sort calls
  values 'rowlock workflow get $WORKFLOW -o json'
  values 'rowlock batch get $BATCH -o json'
  values rowlock batch list -o json
  columns rowlock workflow list
  columns rowlock batch list
  values 'rowlock workflow cancel $WORKFLOW -o json'

  values 'rowlock batch wait $BATCH -o json'
}

program_operate() {
  server
  rowlock worker --queues slow --name w1 --concurrency 1 --labels a=b --exec 'touch started; sleep 600' --grace-period 1s &
  WORKER=$! SLOW=$(rowlock enqueue slow)
  await test -e started
  for command in version 'cluster status' 'workers get w1'; do fields rowlock "$command" -o json; done
  for list in 'cluster members' 'workers list' 'stuck list --older-than 1ms'; do
    columns rowlock "$list"
    fields rowlock "$list" -o json
  done
  exits 'rowlock task wait $SLOW --wait-timeout 300ms'
  kill $WORKER; wait $WORKER; STATUS=$?
  values 'echo the worker exited with $STATUS'
  values 'rowlock task get $SLOW -o json | jq "{state, attempt}"'
  exits rowlock cluster transfer-leader
  fields rowlock vacuum -o json

  rowlock worker --queues slow --exec true --metrics-addr "$SPARE" &
  exits 'rowlock task wait $SLOW'
  values 'metrics $URL queue'
  values 'metrics $SPARE worker'
  exits rowlock top --once
  fields rowlock check -o json
  echo "$URL/missing" >hook
  values rowlock alert put dead --dead-letters 100 --url-file hook -o json
  columns rowlock alert list
  exits rowlock alert test dead
  exits rowlock alert delete dead --yes
}

# permissions TOKEN_FILE records what a token may do.
permissions() {
  for command in 'queue list' 'audit list' 'audit verify' 'audit export' 'cluster status' 'cluster members' 'enqueue mail' \
    'queue get mail' 'workers list' 'schedule list' 'dlq groups'; do
    exits rowlock "$command" --token-file "$1"
  done
  for path in audit queues status members tokens queues/mail; do values "ROWLOCK_TOKEN_FILE=$1 http GET /v1/$path | jq {status}"; done
}

program_access() {
  exits rowlock token new --out admin
  export ROWLOCK_TOKEN_FILE=admin
  server --bootstrap-token-file admin
  fields "rowlock token create team --role operator,worker --queues 'team.*' --out team -o json"
  exits rowlock token create operator --role operator --out operator
  columns rowlock token list
  values rowlock token whoami --token-file team -o json
  fields rowlock token rotate operator --out operator -o json
  exits rowlock enqueue mail
  permissions team
  permissions operator
  columns rowlock audit list
  for command in 'list -o json' export; do fields rowlock audit "$command"; done
  for path in whoami audit; do fields http GET /v1/$path; done
  exits rowlock token revoke team --yes
  exits rowlock token whoami --token-file team

  exits rowlock token create viewer --role viewer --out viewer
  permissions viewer

  exits rowlock token create enqueuer --role enqueuer --out enqueuer
  permissions enqueuer
}

program_backups() {
  mkdir backups
  server --backup-to "$PWD/backups" --archive-to "$PWD/backups" --archive-every 1s
  archived() { rowlock enqueue "$1" --payload 1 && await "rowlock backup extract --from backups --queue $1 | grep $1"; }
  archived junk
  exits rowlock queue purge junk --yes
  archived mail
  values rowlock backup extract --from backups --state dead_letter -o json
  values rowlock backup import --from backups --state dead_letter -o json
  fields rowlock backup save --to full -o json
  for action in inspect verify 'restore --dry-run'; do fields rowlock backup "$action" --from full -o json; done
  for action in list coverage; do fields rowlock backup "$action" --from backups -o json; done
  exits rowlock backup prune --from backups --keep-last 1 --dry-run
  columns rowlock backup list --from backups
  for queue in mail missing; do values rowlock backup extract --from full --queue $queue -o json; done
  exits rowlock task export --queue mail --to mail.jsonl
  values rowlock backup import mail.jsonl -o json
  fields rowlock backup restore --from full --yes -o json
  exits rowlock cluster resume --yes
  values rowlock task list -o json
}
