package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/protocol"
)

// typesLabelBytes is how much of the type hints one label holds.
const typesLabelBytes = 256

// encryptTypes encrypts the labels in which the TypeScript SDK names keys of a payload, if the
// payload is encrypted and they do not have its key yet. Such labels come from an outbox, an export
// or a stored schedule. sdk/typescript/src/values/hints.ts defines their format.
func encryptTypes(ctx context.Context, codec Codec, payload []byte, labels map[string]string) error {
	keyID := keyring.KeyID(payload)
	var parts []string
	for keyID != "" && labels[typesLabel(len(parts))] != "" {
		parts = append(parts, labels[typesLabel(len(parts))])
	}
	text := strings.Join(parts, "")

	subject := PayloadSubject(protocol.TypesLabel)
	hints, err := base64.StdEncoding.DecodeString(text)
	switch {
	case err != nil && hintsNameKeys(text):
		hints = []byte(text)
	case err != nil, keyring.KeyID(hints) == "", keyring.KeyID(hints) == keyID:
		return nil //nolint:nilerr // JSON without keys stays as it is
	default:
		if hints, err = decodeData(ctx, codec, subject, hints); err != nil {
			return err
		}
	}

	sealed, err := encodeData(ctx, codec, subject, hints)
	if err != nil || keyring.KeyID(sealed) == "" {
		return err
	}
	maps.DeleteFunc(labels, func(key, _ string) bool { return strings.HasPrefix(key, protocol.TypesLabel) })
	encoded := base64.StdEncoding.AppendEncode(nil, sealed)
	for i, part := range slices.Collect(slices.Chunk(encoded, typesLabelBytes)) {
		labels[typesLabel(i)] = string(part)
	}
	return nil
}

// hintsNameKeys reports whether a path in unencrypted type hints has an object's key, and not only
// array indexes. Hints that cannot be parsed are assumed to.
func hintsNameKeys(text string) bool {
	// These types accept indexes, and the null that stands for any index.
	var pathsByType map[string][][]*int
	return json.Unmarshal([]byte(text), &pathsByType) != nil
}

// typesLabel returns the name of the label that holds the given part of the type hints.
func typesLabel(index int) string {
	if index == 0 {
		return protocol.TypesLabel
	}
	return protocol.TypesLabel + "." + strconv.Itoa(index)
}
