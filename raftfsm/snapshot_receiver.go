package raftfsm

import (
	"errors"
	"io"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

// receiveSnapshot stores the snapshot that follows the request q, and only then has raft install it.
//
// raft would read the snapshot from the connection on its main goroutine, and neither vote nor
// campaign until the last byte has arrived. A slow or frozen leader could thus keep the other
// voters from electing a new one.
func (t *transport) receiveSnapshot(rpc raft.RPC, q *raft.InstallSnapshotRequest) {
	file := &sink{snapshots: t.receiver.snapshots, position: store.Position{Index: q.LastLogIndex, Term: q.LastLogTerm}}
	current := guardedReader{rpc.Reader, func() bool { return !t.receiver.isStale(q.Term) }}
	n, err := io.Copy(file, current)
	if err == nil && n < q.Size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		t.respond(rpc, nil, errors.Join(err, file.Cancel()))
		return
	}
	rpc.Respond(t.installSnapshot(file, *q))
}

// installSnapshot verifies a complete snapshot, and sends raft the request without the contents.
// raft finds the file by its position.
func (t *transport) installSnapshot(file *sink, q raft.InstallSnapshotRequest) (response any, err error) {
	t.installing.Lock()
	defer t.installing.Unlock()
	if err := file.Close(); err != nil {
		return nil, err
	}
	defer file.snapshots.receive(nil) // deletes the file unless raft has installed it
	if response, err := t.receiver.intercept(&q); response != nil || err != nil {
		return response, err // the term or the log has changed during the transfer
	}
	q.Size = 0
	responses := make(chan raft.RPCResponse, 1)
	if !t.forward(raft.RPC{Command: &q, Reader: strings.NewReader(""), RespChan: responses}) {
		return nil, raft.ErrTransportShutdown
	}
	r := <-responses
	return r.Response, r.Error
}

var errObsoleteSnapshot = errors.New("the snapshot is no longer needed: the leader has changed or the member was removed")

// guardedReader reads a snapshot for as long as needed returns true.
type guardedReader struct {
	from   io.Reader
	needed func() bool
}

func (r guardedReader) Read(b []byte) (int, error) {
	if !r.needed() {
		return 0, errObsoleteSnapshot
	}
	return r.from.Read(b)
}
