package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A worker with payload keys reports only the type of an error as its message, and the encrypted
// text as its detail. A part of a ciphertext cannot be decrypted, so wherever a message would be
// truncated, the detail is kept whole or dropped whole. The error then records that it had one.
//
// The encoding of a list of errors is released, so each detail is a tagged field that follows the
// list: in the cold fields, and in the tail of an ImportTasks.

const (
	// MaxAttemptDetail is the size of the largest detail that is kept, in bytes. It leaves room for a
	// codec to expand a text of maxErrorText.
	MaxAttemptDetail = 8 << 10
	// maxBriefDetail is the size of the largest detail that is kept under DetailBrief.
	maxBriefDetail = 2 * maxBriefText
)

// hadDetail reports whether the error has a detail, or has lost it.
func (e AttemptError) hadDetail() bool { return e.Detail != "" || e.DetailDropped }

// storableError returns an error without the fields that the cluster's level lacks.
func (m *Machine) storableError(e AttemptError) AttemptError {
	if m.level < levelEncryptedErrors {
		e.Detail = ""
		e.DetailDropped = false
	}
	return e
}

// limitDetail drops the error's detail if it has more than n bytes.
func (e *AttemptError) limitDetail(n int) {
	if len(e.Detail) > n {
		e.Detail = ""
		e.DetailDropped = true
	}
}

// appendErrorDetail encodes the detail of errors[i], which is empty if it was dropped.
func appendErrorDetail(b []byte, errors []AttemptError, i int) []byte {
	b = wire.AppendUint(b, uint64(i))
	return wire.AppendBytes(b, errors[i].Detail)
}

// errorDetail decodes the output of appendErrorDetail into its error.
func (r *reader) errorDetail(errors []AttemptError) {
	i := r.Uint()
	detail := r.Text()
	if i >= uint64(len(errors)) {
		r.Fail()
		return
	}
	errors[i].Detail = detail
	errors[i].DetailDropped = detail == ""
}

// skipErrorDetail skips the output of appendErrorDetail.
func (r *reader) skipErrorDetail() {
	r.Uint()
	r.Text()
}

func (c *ImportTasks) level() uint32 {
	for i := range c.Tasks {
		if slices.ContainsFunc(c.Tasks[i].Errors, AttemptError.hadDetail) {
			return levelEncryptedErrors
		}
	}
	return BaseLevel
}
