#!/bin/sh
# A refund that waits up to three days for a manager. The signal may come early, or twice. It appends to approval.log.
#
#   rowlock worker --queues refunds --exec examples/shell/approval.sh
#   rowlock enqueue refunds --unique-key order-7 --payload 7
#   rowlock task signal --queue refunds --unique-key order-7 approval --payload true
set -eu
order=$(cat)
record='echo "$ROWLOCK_IDEMPOTENCY_KEY $0" >>approval.log'

rowlock step exec ask -- sh -c "$record" "asked about order $order"

approved=$(rowlock step wait approval --timeout 3d) || {
  code=$?
  [ $code = 124 ] || exit $code
  echo '"expired"'
  exit
}
if [ "$approved" != true ]; then
  echo '"rejected"'
  exit
fi

rowlock step exec pay -- sh -c "$record" "paid order $order"
echo '"paid"'
