# The handler of steps.sh as a shell script.
set -eu
outcome=$(jq -r .outcome)
export outcome

charge='
  echo "$ROWLOCK_IDEMPOTENCY_KEY" >>"$outcome.charge"
  case $outcome:$(wc -l <"$outcome.charge") in
    success:* | flaky:3) echo 120 ;;
    flaky:* | exhausted:*) echo busy >&2; exit 7 ;;
    *) echo declined >&2; exit 100 ;;
  esac'

seat=$(rowlock step exec reserve -- sh -c 'echo reserved >>"$outcome.reserve"; echo seat-12')
amount=$(rowlock step exec charge -- sh -c "$charge") || {
  code=$?
  [ "$outcome" = replay ] || exit $code
  echo "$seat $code" >>replay.seen
  [ "$(wc -l <replay.seen)" -gt 1 ] || exit 1
  amount=0
}
echo "{\"seat\": \"$seat\", \"amount\": $amount}"
