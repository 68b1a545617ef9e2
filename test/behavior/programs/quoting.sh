# The handler of races.sh as a shell script.
set -eu
rowlock step candidate near -- sh -c 'mktemp near.XXXXXX >/dev/null; echo 12'
rowlock step timer limit 1h
winner=$(rowlock step first carrier near limit)
rowlock step checkpoint status --save '"quoted"'
rowlock step wait go >/dev/null
echo "{\"winner\": \"$winner\"}"
