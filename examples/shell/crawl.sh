#!/bin/sh
# Counts the pages of a site. Each page waits for its children without occupying one of the two handlers. It appends to crawl.log.
#
#   rowlock worker --queues crawls --concurrency 2 --exec examples/shell/crawl.sh
#   rowlock enqueue crawls --raw --payload site --wait
set -eu
url=$(cat)

# Simulates a site of 13 pages: each has three links, down to a depth of two.
links=$(rowlock step exec fetch -- sh -c '
  sleep 0.2
  echo "$ROWLOCK_IDEMPOTENCY_KEY fetched $0" >>crawl.log
  case $0 in */*/*) ;; *) echo "$0/a $0/b $0/c" ;; esac' "$url")

for link in $links; do
  rowlock step spawn "$link" --raw --payload "$link" >/dev/null
done

counts=$(rowlock step all)
total=1
for n in $counts; do
  total=$((total + n))
done
echo "$total"
