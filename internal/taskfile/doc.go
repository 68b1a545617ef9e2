// Package taskfile reads files of tasks to enqueue. Each line is a JSON object whose field names
// match the flags of 'rowlock enqueue'.
//
//	{"queue":"mail","kind":"welcome","payload":{"to":"ada@example.com"},"delay_seconds":60}
//
// Objects may also be in an array or span several lines. A payload is any JSON value and reaches
// the worker exactly as written; payload_base64 holds other bytes. The fields with these names in
// the output of 'rowlock task get -o json' can be enqueued again.
//
// A CSV or TSV file has one task per row; see Table.
package taskfile
