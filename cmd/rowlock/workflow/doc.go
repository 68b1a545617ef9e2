// Package workflow implements 'rowlock workflow'. Package taskfile parses the file for 'workflow
// submit', and package task changes the individual tasks of a workflow.
//
// This package is not for applications; see docs/reference/go-packages.md.
package workflow
