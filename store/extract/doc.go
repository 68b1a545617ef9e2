// Package extract reads tasks from a backup without restoring it. It copies the whole archive to a
// temporary directory and verifies it first. The ImportTasks API puts the tasks back into a
// cluster.
//
// This package is not for applications; see docs/reference/go-packages.md.
package extract
