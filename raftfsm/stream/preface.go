package stream

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
)

// Every connection between members begins with a preface. It keeps members of different clusters
// from exchanging Raft messages if their addresses are mixed up (nomad#3837), and rejects clients
// that are not members.
//
//	dialer:   "ROWLOCK1" or "ROWLOCKP"  length(1)  cluster ID
//	acceptor: one byte, prefaceOK or prefaceForeign
//	dialer:   after prefaceForeign, the byte prefaceLeads if it is its cluster's leader
//
// The first eight bytes, called the magic, select the protocol: ROWLOCK1 is followed by the Raft
// protocol, and ROWLOCKP by gRPC. The next byte is the length of the cluster ID.
const (
	prefaceRaft  = "ROWLOCK1"
	prefacePeers = "ROWLOCKP"
)

// The acceptor's responses.
const (
	prefaceOK      = 'y'
	prefaceForeign = 'n'
)

// prefaceLeads tells the acceptor that the dialer's cluster is working.
const prefaceLeads = 'L'

// leadsTimeout bounds the wait for prefaceLeads. Any other dialer closes the connection at once.
const leadsTimeout = time.Second

// MaxClusterID is the longest cluster ID in bytes.
const MaxClusterID = 64

// prefaceTimeout bounds the exchange on the accepting side.
const prefaceTimeout = 5 * time.Second

var (
	// ErrForeignCluster means that the two ends of a connection do not belong to the same cluster.
	ErrForeignCluster = errors.New("the peer belongs to another cluster or has not joined one")
	// errNotMember means that the other end of a connection does not speak the member protocol.
	errNotMember = errors.New("not a Rowlock member")
)

// foreignError is ErrForeignCluster with the dialer's cluster ID, which is empty if the dialer has
// no cluster.
type foreignError string

func (e foreignError) Error() string {
	return fmt.Sprintf("%v: received %q", ErrForeignCluster, string(e))
}

func (foreignError) Unwrap() error { return ErrForeignCluster }

// sendPreface performs the dialer's side of the preface. It returns ErrForeignCluster if the
// acceptor rejects the cluster ID.
func sendPreface(conn net.Conn, magic, clusterID string, deadline time.Time) error {
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}

	b := []byte(magic)
	b = append(b, byte(len(clusterID)))
	b = append(b, clusterID...)
	if _, err := conn.Write(b); err != nil {
		return fmt.Errorf("send preface: %w", err)
	}

	var response [1]byte
	if _, err := io.ReadFull(conn, response[:]); err != nil {
		return fmt.Errorf("send preface: %w", err)
	}
	switch response[0] {
	case prefaceOK:
		return conn.SetDeadline(time.Time{})
	case prefaceForeign:
		return ErrForeignCluster
	}
	return fmt.Errorf("send preface: %w", errNotMember)
}

// receivePreface performs the acceptor's side of the preface, and returns the magic string that
// selects the protocol.
func receivePreface(
	conn net.Conn, clusterID string, timeout time.Duration,
) (magic string, err error) {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return "", err
	}

	head := make([]byte, len(prefaceRaft)+1)
	if _, err := io.ReadFull(conn, head); err != nil {
		return "", fmt.Errorf("read preface: %w", err)
	}
	magic = string(head[:len(prefaceRaft)])
	idLength := int(head[len(prefaceRaft)])
	knownMagic := magic == prefaceRaft || magic == prefacePeers
	if !knownMagic || idLength > MaxClusterID {
		redirect(conn, magic)
		return "", errNotMember
	}

	theirCluster := make([]byte, idLength)
	if _, err := io.ReadFull(conn, theirCluster); err != nil {
		return "", fmt.Errorf("read preface: %w", err)
	}
	if string(theirCluster) != clusterID || clusterID == "" {
		// The connection is rejected even if this write fails.
		_, _ = conn.Write([]byte{prefaceForeign})
		return "", foreignError(theirCluster)
	}

	if _, err := conn.Write([]byte{prefaceOK}); err != nil {
		return "", fmt.Errorf("reply to preface: %w", err)
	}
	return magic, conn.SetDeadline(time.Time{})
}

// sendLeads tells the acceptor that has rejected this member that it is a leader. A failure does not
// matter, because a leader keeps dialing.
func sendLeads(conn net.Conn) { _, _ = conn.Write([]byte{prefaceLeads}) }

// receiveLeads reports whether a rejected dialer is a leader.
func receiveLeads(conn net.Conn) bool {
	if err := conn.SetDeadline(time.Now().Add(leadsTimeout)); err != nil {
		return false
	}
	var response [1]byte
	_, err := io.ReadFull(conn, response[:])
	return err == nil && response[0] == prefaceLeads
}

// redirect tells an HTTP or gRPC client that it has connected to the wrong port. head is the start
// of what the client sent. gRPC uses HTTP/2, whose connections begin with "PRI".
func redirect(conn net.Conn, head string) {
	if !strings.HasPrefix(head, "GET ") && !strings.HasPrefix(head, "PRI ") {
		return
	}

	const text = "this is the Raft port of a Rowlock member, for the other members: the API is at port 7300 and HTTP at 7302 by default\n"
	_, err := fmt.Fprintf(conn,
		"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n%s: %s\r\nContent-Length: %d\r\n\r\n%s",
		nodeerror.ReasonHeader, nodeerror.ReasonRaftPort, len(text), text)
	if err == nil {
		discardRequest(conn)
	}
}

// discardRequest ends the response and then reads the request for a moment, because closing a
// connection with unread data can discard the response.
func discardRequest(conn net.Conn) {
	const (
		maxWait  = time.Second
		maxBytes = 64 << 10
	)

	halfCloser, ok := conn.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	if err := halfCloser.CloseWrite(); err != nil {
		return
	}
	if err := conn.SetDeadline(time.Now().Add(maxWait)); err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(conn, maxBytes))
}
