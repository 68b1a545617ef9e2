package httpapi

import (
	"crypto/sha256"
	"encoding/hex"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const idempotencyHeader = "Idempotency-Key"

// applyIdempotencyKey makes the header's value the request_id of a request that supports one and is
// not already deduplicated.
func applyIdempotencyKey(key string, request proto.Message) {
	if n := len(key); n >= 2 && key[0] == '"' && key[n-1] == '"' { // the IETF draft quotes the value; most clients do not
		key = key[1 : n-1]
	}
	if key == "" {
		return
	}
	if enqueue, ok := request.(*pb.EnqueueRequest); ok && (enqueue.GetProducerId() != 0 || len(enqueue.GetRequestIds()) > 0) {
		return
	}
	m := request.ProtoReflect()
	field := m.Descriptor().Fields().ByName("request_id")
	if field == nil || m.Has(field) {
		return
	}
	if len(key) > message.MaxRequestID || !utf8.ValidString(key) {
		sum := sha256.Sum256([]byte(key))
		key = hex.EncodeToString(sum[:])
	}
	m.Set(field, protoreflect.ValueOfString(key))
}
