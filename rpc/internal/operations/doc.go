// Package operations implements rowlock.v1.OperationService, which cancels, retries or deletes all
// tasks that match a selection. It also counts the matches in advance, and groups the dead letters by
// their errors.
//
// The service only validates and stores an operation's plan. The leader then carries it out in steps.
package operations
