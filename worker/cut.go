package worker

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/rowlock/rowlock/client/keyring"
)

// cutMark matches the suffix of a truncated result. The mark is part of the result's bytes, so that
// users, programs and dependent tasks can detect the truncation. A truncated JSON
// result is no longer valid JSON.
var cutMark = regexp.MustCompile(`\n\[cut: the first \d+ of (\d+|more) bytes\]$`)

// markBytes is an upper bound on the length of the mark.
const markBytes = 100

// shortestCut is the lowest limit at which a stored result was truncated.
const shortestCut = 64 << 10

// SetCutResult stores the beginning of a result that exceeds ResultLimit, and marks it as
// truncated. total is the original size, or 0 or less if it is unknown.
func (t *RawTask) SetCutResult(beginning []byte, total int64) {
	t.resultErr = t.keep(t.cutResult(beginning, total))
}

// SetResultOrCut stores a result whole if the servers accept it, and otherwise truncates it as
// SetCutResult does.
func (t *RawTask) SetResultOrCut(result []byte) {
	t.resultErr = t.keep(bytes.Clone(result))
	if errors.Is(t.resultErr, ErrResultTooLarge) {
		t.SetCutResult(result, int64(len(result)))
	}
}

// cutResult returns the beginning of a result followed by the mark. The encoded form fits within
// ResultLimit.
func (t *RawTask) cutResult(beginning []byte, total int64) []byte {
	room := ResultLimit - markBytes
	if t.encode != nil {
		room -= keyring.Overhead
	}
	kept := beginning[:min(len(beginning), room)]
	for i := 1; i < utf8.UTFMax && i < len(kept); i++ { // do not split a character
		if last := kept[len(kept)-i:]; utf8.RuneStart(last[0]) {
			if !utf8.FullRune(last) {
				kept = kept[:len(kept)-i]
			}
			break
		}
	}
	of := "more"
	if total > 0 {
		of = fmt.Sprint(total)
	}
	return fmt.Appendf(bytes.Clone(kept), "\n[cut: the first %d of %s bytes]", len(kept), of)
}

// ResultCut reports whether the parent's result was truncated because a program or webhook returned
// more than the servers store.
func (p Parent) ResultCut() bool {
	return len(p.Result) > shortestCut-2*markBytes && cutMark.Match(p.Result[len(p.Result)-markBytes:])
}
