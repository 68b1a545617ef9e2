// Command sdks is the program of docs/guides/first-task.md.
package main
