// Package stepstream serves the text that steps stream while they run. All of it happens on the
// leader, outside the log.
//
// Workers send numbered chunks (write.go), which go into an output store of their own. A table in
// memory (table.go) has the latest run of each step, and wakes its readers. A new leader starts
// with an empty table, and workers then send their chunks again. Readers (read.go) combine the
// table with the journal, which alone decides the result. Their position (position.go) is valid
// with any leader.
package stepstream
