package client

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxInlineBytes keeps a request within an empty socket buffer, so that the write cannot block beyond the end of the caller's context.
const maxInlineBytes = 8 << 10

// sendInline sends a task on the calling goroutine, which saves handing it to a sender and back. It returns the task's batch, or nil if
// the task must be queued: because other callers could share a request with it, or because there is no enqueue connection.
//
// If the first attempt fails or ctx is done, another goroutine completes the batch as a sender would.
func (p *producer) sendInline(ctx context.Context, t encoded) *batch {
	session, ep := p.sessions.peek(), p.pool.current.Load()
	if len(t) > maxInlineBytes || session == nil || !p.beginInline() {
		return nil
	}
	c := p.conns.take(ep, len(t))
	if c == nil {
		p.endInline(nil)
		return nil
	}
	b := newBatch("")
	b.add(t)
	b.receipts = make([]Receipt, 1)
	d := p.newDelivery(b, "", b.tasks)
	d.join(session)
	d.request.AckedBelow = session.ackedBelow()
	d.freezeTasks()

	limit := p.firstLimit()
	c.send(d.request, b.began.Add(limit))
	if !c.await(ctx) {
		go func(d delivery) {
			resp, e := p.conns.receive(c)
			p.completeInline(&d, ep, limit, resp, e)
		}(d)
		return b
	}
	resp, e := p.conns.receive(c)
	if e == nil {
		p.completeInline(&d, ep, limit, resp, nil)
	} else {
		go p.completeInline(new(d), ep, limit, nil, e)
	}
	return b
}

// beginInline makes the caller a sender, if the producer has had no other caller lately.
func (p *producer) beginInline() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.alone || p.sending > 0 || len(p.queue) > 0 || p.outage != nil || p.closed {
		return false
	}
	p.sending++
	p.senders.Add(1)
	return true
}

func (p *producer) completeInline(d *delivery, ep *endpoint, limit time.Duration, resp *rowlockv1.EnqueueResponse, e *Error) {
	b := d.batch
	if results, err := d.complete(d.conclude(ep, b.began, limit, resp, e)); err != nil {
		b.receipts[0].Err = inOptions(err)
	} else {
		b.receipts[0] = receiptOf(results[0])
	}
	p.endInline(b)
}

// endInline undoes beginInline. b is nil if nothing was sent.
func (p *producer) endInline(b *batch) {
	defer p.senders.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	if b == nil {
		p.sending--
	} else {
		p.finished(b, time.Since(b.began))
		close(b.done)
	}
	if p.ready() {
		p.work.Signal()
	}
}
