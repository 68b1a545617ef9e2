package taskfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Summary identifies the contents of a batch.
type Summary struct {
	// FirstLine and LastLine are the lines on which its first and last tasks start.
	FirstLine, LastLine int
	// Digest covers the tasks as the file describes them, in order. It does not depend on the
	// file's encoding and layout, or on the defaults, which a script may compute again for each
	// run. It is never 0. Every version must compute the same digest, so that one can resume the
	// load of another.
	Digest uint64
}

// Summaries returns one Summary for each batch. It requires a successful Check.
func (f *File) Summaries() []Summary { return f.summaries }

// summarizer builds the summaries of a file. Each task is passed first to read, and then with its
// defaults to add.
type summarizer struct {
	summaries []Summary
	size      batchSize
	compact   bytes.Buffer
	input     []byte // the digest of the batch so far, followed by the current task
}

const digestBytes = 8

func newSummarizer() *summarizer { return &summarizer{input: make([]byte, digestBytes)} }

func (s *summarizer) read(t *rowlockv1.NewTask) (err error) {
	payload := t.GetPayload()
	defer func() { t.Payload = payload }()
	// A JSON payload is taken from the file verbatim, including its indentation and line endings.
	s.compact.Reset()
	if bytes.ContainsAny(payload, " \t\r\n") {
		if err := json.Compact(&s.compact, payload); err == nil {
			t.Payload = s.compact.Bytes()
		}
	}
	s.input, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(s.input[:digestBytes], t)
	return err
}

func (s *summarizer) add(line int, t *rowlockv1.NewTask) {
	starts := s.size.add(t)
	if starts {
		s.summaries = append(s.summaries, Summary{FirstLine: line})
	}
	last := &s.summaries[len(s.summaries)-1]
	binary.BigEndian.PutUint64(s.input, last.Digest)
	sum := sha256.Sum256(s.input)
	last.LastLine = line
	last.Digest = max(binary.BigEndian.Uint64(sum[:]), 1)
}
