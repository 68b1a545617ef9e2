# The functions of a handler in the shell. shell_test.go appends the handler, with one command for each op.
# shellcheck shell=bash
export ACTOR=sh$$-$RANDOM LEDGER
export GOGC=off GOMAXPROCS=1 # a step command then starts with a third less CPU time
SUFFIX=${ROWLOCK_KIND#job}
declare -A CODES=([11]=busy [12]=declined [100]=fatal [122]=cancelled [123]=child [124]=timeout)

note() { echo "$ACTOR $* " >>"$LEDGER"; }

# pause SECONDS AFTER
pause() {
  while [[ -n $2 && $(<"$LEDGER") != *" $2 "* ]]; do sleep 0.05; done
  [[ $1 == 0 ]] || sleep "$1"
}

# effect LABEL SECONDS AFTER SIZE OUTCOME... is the command of a step. An outcome is an exit code, or hang.
effect() {
  local n=0 line outcomes=("${@:5}") names=([11]=busy [12]=declined [100]=fatal)
  while read -r line; do [[ $line != *" call $1 "* ]] || n=$((n + 1)); done <"$LEDGER"
  local outcome=${outcomes[n]:-0}
  note call "$1" "$ROWLOCK_IDEMPOTENCY_KEY"
  [[ $outcome != hang ]] || exec sleep 60
  pause "$2" "$3"
  if ((outcome)); then note fail "$1" "${names[outcome]}"; else note ok "$1" && printf '%d%*s' $((n + 1)) "$4" ''; fi
  exit "$outcome"
}
export -f note pause effect

# durable LABEL ARGUMENT... runs 'rowlock step', and sets value. start is for commands that only start a handle.
start() {
  local code=0
  value=$(rowlock step --shield="${SHIELD:-false}" "${@:2}") || { code=$?; note threw "$1" "${CODES[$code]:-other}"; }
  return $code
}
durable() {
  start "$@" || return
  [[ $2 != spawn ]] || value=
  [[ $2 != now ]] || value=$(date -d "$value" +%s%3N)
  value=${value%% *} value=${value//\"/} value=${value//$'\n'/,}
  note got "$1" "${value:--}"
}
