# The order of order_test.go as a script. The test also installs it as the program of each step.
# shellcheck shell=sh
set -eu

# at blocks until the test closes the pipe STOPS, if the order stops at this point.
at() {
  [ -n "$STOPS" ] && [ "$1" = "$STOP" ] || return 0
  exec 3<"$STOPS"
  echo stopped >>"$LEDGERS/$ROWLOCK_TASK_ID"
  read -r _ <&3
}

if [ -n "$ROWLOCK_STEP" ]; then
  role=${0##*/}
  at "before $role"
  echo "$ROWLOCK_STEP $ROWLOCK_IDEMPOTENCY_KEY ${1:-}" >>"$LEDGERS/$ROWLOCK_TASK_ID"
  at "inside $role"
  if [ "$ROWLOCK_STEP" = charge-v2 ]; then echo id=ch_1; else echo ch_1; fi
  exit
fi

read -r STOP || true
export STOP
has() { [ "$VERSION" = new ] && [ "${ROWLOCK_KIND#*"$1"}" != "$ROWLOCK_KIND" ]; }

rowlock step exec reserve -- ./reserve
at "after reserve"
if has add; then
  patched=$(rowlock step patched fraud-check)
  if [ "$patched" = true ]; then rowlock step exec fraud-check -- ./fraud-check; fi
fi
if has rename; then
  patched=$(rowlock step patched payment)
  if [ "$patched" = true ]; then
    id=$(rowlock step exec payment --key-name charge -- ./charge)
  else
    id=$(rowlock step exec charge -- ./charge)
  fi
else
  patched=false
  if has retype; then patched=$(rowlock step patched receipt); fi
  if [ "$patched" = true ]; then
    receipt=$(rowlock step exec charge-v2 --key-name charge -- ./charge)
    id=${receipt#id=}
  else
    id=$(rowlock step exec charge -- ./charge)
  fi
fi
at "after charge"
rowlock step sleep cooling-off 3d
patched=false
if has remove; then patched=$(rowlock step patched no-pack); fi
if [ "$patched" = false ]; then rowlock step exec pack -- ./pack; fi
at "after pack"
rowlock step wait pickup
rowlock step exec ship -- ./ship
at "after ship"
rowlock step exec notify -- ./notify "$id"
at "after notify"
