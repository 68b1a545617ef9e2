package memnet

import "syscall"

// ResetAccepted resets the connections that the host's listeners have accepted, as a proxy in front of the host does when it restarts.
func (h *Host) ResetAccepted() { h.Reject()() }

// Reject acts as a firewall in front of the host's current listeners. It resets the connections that they have accepted, and refuses new
// ones until accept is called. The host can still dial.
func (h *Host) Reject() (accept func()) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.host == h && n.listeners[c.addr] != nil {
			c.end(syscall.ECONNRESET)
		}
	}
	var hidden []*listener
	for _, l := range n.listeners {
		if l.host == h {
			hidden = append(hidden, l)
			delete(n.listeners, l.addr)
		}
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, l := range hidden {
			select {
			case <-l.closed:
			default:
				if !h.killed {
					n.listeners[l.addr] = l
				}
			}
		}
	}
}
