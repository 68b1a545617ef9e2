package httpapi

import (
	"log/slog"
	"strings"
	"sync"

	"github.com/rowlock/rowlock/rpc/message"
)

// maxIgnored bounds the memory and the log lines of an ignoredLog.
const maxIgnored = 100

// An ignoredLog warns of the request parameters that are ignored, once for each method and name. It
// never logs a value.
type ignoredLog struct {
	logger *slog.Logger

	mu   sync.Mutex // guards seen
	seen map[[2]string]bool
}

func (l *ignoredLog) add(rt *route, name string) {
	name = message.Clip(name)
	if l.isNew(rt.method, name) {
		l.logger.Warn("ignored an unknown parameter of an HTTP request", "method", rt.method, "parameter", name)
	}
}

func (l *ignoredLog) isNew(method, name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen[[2]string{method, name}] || len(l.seen) >= maxIgnored {
		return false
	}
	if l.seen == nil {
		l.seen = map[[2]string]bool{}
	}
	l.seen[[2]string{method, strings.Clone(name)}] = true // name may be part of a long query
	return true
}
