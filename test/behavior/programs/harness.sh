#!/usr/bin/env bash
# Runs the function program_NAME of a file in an empty directory. corpus.py sets SOURCE and PORT, reads the file "steps", and
# kills the processes that remain.
# Usage: harness.sh FILE NAME
set -uo pipefail
PROGRAMS=$(dirname "$0")
URL=http://127.0.0.1:$((PORT + 2)) SPARE=127.0.0.1:$((PORT + 3))
export ROWLOCK_ADDR=127.0.0.1:$PORT TZ=UTC LC_ALL=C no_proxy=127.0.0.1
: >steps

# A step is a verb and a command, which is also its name. Quote variables, so that the name is constant. The output is left in OUT.
step() {
  echo "+ ${*:2}"
  OUT=$(eval "${*:2}")
  printf '%s\0' "$1" "${*:2}" $? "$OUT" >>steps
}
exits() { step exits "$@"; }     # records only the exit code
values() { step values "$@"; }   # also the JSON values or the lines of the output
fields() { step fields "$@"; }   # also the names and types of JSON fields
columns() { step columns "$@"; } # also the columns of a table

# await COMMAND repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 120))
  until eval "$*" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || { echo "timed out: $*"; tail server.log; exit 1; }
    sleep 0.1
  done
}

# pick FILTER prints a part of the last step's output.
pick() { jq -r "$1" <<<"$OUT"; }

# http METHOD PATH [BODY] prints the status and the body of a response.
http() {
  local response
  response=$(curl -sS -X "$1" ${ROWLOCK_TOKEN_FILE:+-H "Authorization: Bearer $(<"$ROWLOCK_TOKEN_FILE")"} \
    ${3:+-H 'Content-Type: application/json' --data-binary "$3"} -w '%{http_code}' "$URL$2") || return
  [[ $response == '{'* ]] || response=null${response: -3}
  printf '{"status": %s, "body": %s}\n' "${response: -3}" "${response%???}"
}

# server [FLAG...] starts a cluster of one member, and waits until it has reached its feature level.
server() {
  rowlock server --data-dir data --node-id n1 --bootstrap-expect 1 --api-addr "$ROWLOCK_ADDR" --raft-addr "127.0.0.1:$((PORT + 1))" \
    --http-addr "${URL#http://}" "$@" >server.log 2>&1 &
  await "curl -f $URL/readyz && http GET /v1/status | jq -e '.body | .feature_level > 0 and .feature_level == .supported_level'"
}

# build_go FILE compiles a program with the packages in SOURCE to ./app.
build_go() {
  echo "{\"Replace\": {\"$SOURCE/cmd/app.go\": \"$PROGRAMS/$1\"}}" >overlay.json
  go build -C "$SOURCE" -overlay "$PWD/overlay.json" -ldflags='-s -w' -o "$PWD/app" cmd/app.go || exit
}

# build_typescript FILE checks a program against the types of the SDK in SOURCE, and compiles it to an .mjs file.
build_typescript() {
  local tools=$PROGRAMS/../../../sdk/typescript/node_modules
  mkdir -p node_modules/@rowlock && ln -s "$SOURCE/sdk/typescript" node_modules/@rowlock/sdk && cp "$PROGRAMS/$1" .
  "$tools/.bin/tsc" --strict --skipLibCheck --module nodenext --target esnext --types node --typeRoots "$tools/@types" "${1##*/}" || exit
}

. "$PROGRAMS/$1" && declare -F "program_$2" >/dev/null || exit 1
"program_$2"
