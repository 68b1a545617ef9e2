// Package query reads a member's state. A View joins the state machine with the state file, a Scan
// searches it in short steps, and a Runner uses scans to advance bulk operations.
package query
