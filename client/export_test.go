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
