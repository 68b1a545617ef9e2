# The handler of holds.sh as a shell script.
set -eu
if mkdir limited 2>/dev/null; then
  printf 'hold 1h\n429\n' >"$ROWLOCK_SNOOZE_FILE"
  exit 75
fi
patched=$(rowlock step patched review)
paid=$(rowlock step exec pay --max-attempts 2 --retry-delays 1h -- false)
echo "{\"patched\": $patched, \"paid\": $paid}"
