package client

// Waiting returns the number of tasks that are waiting to be sent.
func Waiting(c *Client) int {
	p := c.producer
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for _, b := range p.queue {
		n += len(withoutWithdrawn(b.tasks))
	}
	return n
}

// WaitsInProgress returns the number of a client's waits.
func WaitsInProgress(c *Client) int64 { return c.waits.inProgress.Load() }
