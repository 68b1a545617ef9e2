// Package compat tests that the current version opens the data directories, backups and log archives of released versions, finds the same
// tasks, queues, schedules, workflows and batches, and can continue from them. TestUpgrade in test/e2e tests mixed-version clusters.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// testdata has the files that each released version stored, and that version's view of them: tasks.jsonl is its `rowlock task export` of
// all states, and queues.json and similar files are its listings with `-o json`. The archives that are named after a
// version hold further states, which their tests describe.
package compat
