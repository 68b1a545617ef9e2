#!/bin/sh
# A long job that continues from its checkpoint after a crash or deploy. It appends to export.log.
#
#   rowlock worker --queues exports --exec examples/shell/export.sh
#   rowlock enqueue exports --payload 10000
set -eu
rows=$(cat)

from=$(rowlock step checkpoint cursor --initial 0)
while [ "$from" -lt "$rows" ]; do
  to=$((from + 100 < rows ? from + 100 : rows))
  sleep 0.05 # a query
  echo "$ROWLOCK_TASK_ID exported $from $to" >>export.log
  rowlock step checkpoint cursor --save "$to"
  from=$to
done
echo "$from"
