package journal

import (
	"context"
	"fmt"
	"io"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/worker/internal/disclose"
)

// HasKeys reports whether the attempt's codec encrypts with payload keys, itself or through a
// keyring that it wraps. A codec that fails is assumed to. j may be nil.
func (j *Journal) HasKeys() (has bool) {
	if j == nil || j.attempt.Codec == nil {
		return false
	}
	if keys := j.attempt.Keyring; keys != nil {
		return !keys.IsEmpty()
	}
	defer func() { has = recover() != nil || has }() // the codec is the program's code
	subject := client.OutputSubject(j.attempt.Task.GetId())
	encoded, err := j.attempt.Codec.Encode(context.WithoutCancel(j.ctx), subject, []byte("{}"))
	return err != nil || keyring.KeyID(encoded) != ""
}

// Conceal returns the text to store and log for an error with the given message. If that is not
// the message, it adds the whole error to the task's output, after the title.
func (j *Journal) Conceal(title string, err error, message string) string {
	if !j.HasKeys() {
		return message
	}
	text := storedText(disclose.Text(err))
	if text != message && j.attempt.Output != nil {
		fmt.Fprintf(j.attempt.Output.Output(), "rowlock: %s: %v\n", title, err)
	}
	return text
}

// EncryptError returns the detail to store with an error whose message Conceal has replaced. It
// returns nil if the cluster cannot store one, or the codec does not encrypt it.
func (j *Journal) EncryptError(message string) (detail []byte) {
	if j.attempt.Task.GetFeatureLevel() < protocol.LevelEncryptedErrors {
		return nil
	}
	defer func() { _ = recover() }() // the codec is the program's code
	encoded, err := j.attempt.Codec.Encode(context.WithoutCancel(j.ctx), client.ErrorSubject, []byte(message))
	if err != nil || string(encoded) == message {
		return nil
	}
	return encoded
}

// Output has the output of a task.
type Output interface{ Output() io.Writer }
