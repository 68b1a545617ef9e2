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
// users, programs and dependent tasks of any version can detect the truncation. A truncated JSON
// result is no longer valid JSON.
var cutMark = regexp.MustCompile(`\n\[cut: the first \d+ of (\d+|more) bytes\]$`)

// markBytes is an upper bound on the length of the mark.
const markBytes = 100

// SetCutResult stores the beginning of a result that exceeds ResultLimit, and marks it as
// truncated. total is the original size, or 0 or less if it is unknown. Servers below feature level
// 5 get the first MaxResultBytes.
func (t *RawTask) SetCutResult(beginning []byte, total int64) {
	t.keepWithFallback(t.cutResult(beginning, total, ResultLimit), beginning, total)
}

// SetResultOrCut stores a result whole if the servers accept it, and otherwise truncates it as
// SetCutResult does.
func (t *RawTask) SetResultOrCut(result []byte) {
	total := int64(len(result))
	t.keepWithFallback(bytes.Clone(result), result, total)
	if errors.Is(t.resultErr, ErrResultTooLarge) {
		t.SetCutResult(result, total)
	}
}

// keepWithFallback stores a result, and a short one if servers below feature level 5 would refuse it.
func (t *RawTask) keepWithFallback(result, beginning []byte, total int64) {
	t.resultErr = t.keep(result)
	if t.resultErr != nil || len(t.result) <= MaxResultBytes {
		return
	}
	long := t.result
	t.resultErr = t.keep(t.cutResult(beginning, total, MaxResultBytes))
	t.shortResult = t.result
	t.result = long
}

// cutResult returns the beginning of a result followed by the mark. The encoded form fits within
// limit bytes.
func (t *RawTask) cutResult(beginning []byte, total int64, limit int) []byte {
	room := limit - markBytes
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
	return len(p.Result) > MaxResultBytes-2*markBytes && cutMark.Match(p.Result[len(p.Result)-markBytes:])
}
