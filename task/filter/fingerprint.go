package filter

import (
	"fmt"
	"strconv"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/rowlock/rowlock/task"
)

// Print is the fingerprint of an error. Messages that differ only in details such as numbers, IDs
// and paths have the same fingerprint. An HTTP status is no such detail; see status.go.
type Print uint64

// String returns the fingerprint as 16 hexadecimal digits, which is its form in the API and in
// command output.
func (p Print) String() string { return fmt.Sprintf("%016x", uint64(p)) }

// ParsePrint parses the result of Print.String.
func ParsePrint(s string) (Print, error) {
	v, err := strconv.ParseUint(s, 16, 64)
	if err != nil || len(s) != 16 {
		return 0, fmt.Errorf("%q is not a fingerprint: want 16 hexadecimal digits, as shown by 'rowlock dlq groups'", s)
	}
	return Print(v), nil
}

// Fingerprint returns the fingerprint of a task's last error. If no attempt has failed, it returns
// the fingerprint of the task's reason, such as "expired".
func Fingerprint(t *task.Task) Print {
	if text := LastError(t); text != "" {
		return PrintOf(text)
	}
	return reasonPrints()[t.Reason]
}

// reasonPrints caches the fingerprint of each reason, because a scan computes the fingerprint of
// every task and most tasks have no error.
var reasonPrints = sync.OnceValue(func() (prints [256]Print) {
	for r := range prints {
		prints[r] = PrintOf(task.Reason(r).String())
	}
	return prints
})

// Prints computes the fingerprints of many tasks. It caches recent results, because frequent
// failures usually have identical messages. It is not safe for concurrent use.
type Prints struct{ cache [1024]cachedPrint }

// cachedPrint is a fingerprint and the hash of the message from which it was computed.
type cachedPrint struct {
	text  uint64
	print Print
}

// Of returns Fingerprint(t), from the cache if possible.
func (p *Prints) Of(t *task.Task) Print {
	text := LastError(t)
	if text == "" {
		return Fingerprint(t)
	}
	sum := xxhash.Sum64String(text)
	k := &p.cache[sum%uint64(len(p.cache))]
	if k.text != sum || k.print == 0 {
		*k = cachedPrint{sum, PrintOf(text)}
	}
	return k.print
}

// PrintOf returns the fingerprint of an error message.
func PrintOf(text string) Print {
	var buffer [512]byte
	b := normalize(buffer[:0], text)
	b = appendStatuses(b, text)
	return Print(xxhash.Sum64(b))
}
