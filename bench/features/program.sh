#!/usr/bin/env bash
# The command line's program of the features benchmark; see shellProgram in bench/run/features_program.go.
# Usage: program.sh ROUTINE SIZE QUEUE <FILE
set -euo pipefail
size=$2
queue=$3
rowlock=$BENCH_ROWLOCK

# work runs a worker until the script ends. The script waits for it, or its CPU time would not be counted.
work() {
  "$rowlock" worker --queues default "$@" </dev/null &
  trap 'kill $!; wait' EXIT
}

workflows() {
  work --exec 'read -r n; read -r parents <"${ROWLOCK_PARENTS_FILE:-/dev/null}"
    result=${parents##*\"result\":}; result=${result%%[!0-9]*}
    echo $((n + ${result:-0}))'
  last=$("$rowlock" workflow submit - | awk -v ref="$size" '$1 == ref { print $2 }')
  "$rowlock" task wait "$last" -o json
}

batches() {
  work --http "$BENCH_ENDPOINT"
  batch=$("$rowlock" batch create)
  "$rowlock" enqueue default --batch "$batch" --from-file - >/dev/null
  "$rowlock" batch close "$batch" >/dev/null
  "$rowlock" batch wait "$batch" >/dev/null
  "$rowlock" task list --batch "$batch" --state completed -o json
}

steps() {
  work --exec 'set -e; sum=0
    for n in $(seq "$(cat)"); do sum=$((sum + $("$BENCH_ROWLOCK" step exec "$n" -- echo "$n"))); done
    echo $sum'
  "$rowlock" enqueue default --payload "$size" --wait -o json
}

children() {
  work --exec 'set -e; [ "$ROWLOCK_KIND" != add ] || exec cat
    for n in $(seq "$(cat)"); do "$BENCH_ROWLOCK" step spawn "$n" --kind add --payload "$n" >/dev/null; done
    results=$("$BENCH_ROWLOCK" step all)
    sum=0; for n in $results; do sum=$((sum + n)); done
    echo $sum'
  "$rowlock" enqueue default --payload "$size" --wait -o json
}

waits() {
  work --http "$BENCH_ENDPOINT"
  "$rowlock" enqueue default --delay 100ms --from-file - | xargs "$rowlock" task wait -o json
}

large() {
  work --http "$BENCH_ENDPOINT"
  "$rowlock" enqueue default --payload - --wait -o json
}

lists() { "$rowlock" task list --queue "$queue" -o json; }
loads() { "$rowlock" enqueue "$queue" --from-file - >/dev/null; }
imports() { "$rowlock" backup import "$BENCH_EXPORTS/$queue" --yes >/dev/null; }
apply() { "$rowlock" apply -f "$BENCH_EXPORTS/$queue" >/dev/null; }
apply_unchanged() { apply; }
relay() { "$rowlock" outbox --dsn "$BENCH_DATABASE" --once >/dev/null; }
exec_worker() { "$rowlock" worker --queues "$queue" --until-empty --exec cat; }
http_worker() { "$rowlock" worker --queues "$queue" --until-empty --http "$BENCH_ENDPOINT"; }

"$1"
