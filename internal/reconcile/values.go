package reconcile

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/clusterfile"
)

// values has the top-level fields of an object by name, each in protobuf's deterministic encoding.
// Encoded fields can be compared as strings, and any selection of them decodes as a message.
//
// Invariant: a field that has its default is absent, so it reads as "".
type values map[string]string

// valuesOf splits a definition into its fields.
func valuesOf(definition proto.Message) values {
	// A definition was decoded from a response, or from a file that is valid UTF-8, so it encodes.
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(definition)
	descriptors := definition.ProtoReflect().Descriptor().Fields()

	split := values{}
	for len(encoded) > 0 {
		number, wireType, length := protowire.ConsumeField(encoded)
		field := descriptors.ByNumber(number) // nil if only a newer server knows it
		isEmpty := wireType == protowire.BytesType && length == protowire.SizeTag(number)+1
		if field != nil && (!isEmpty || field.IsList()) {
			split[clusterfile.Field(string(field.Name()))] += string(encoded[:length])
		}
		encoded = encoded[length:]
	}
	return split
}

// decode returns the definition that has these fields.
func (v values) decode(kind clusterfile.Kind) proto.Message {
	definition := kind.NewDefinition()
	for _, encoded := range v {
		_ = proto.UnmarshalOptions{Merge: true}.Unmarshal([]byte(encoded), definition) // valuesOf has encoded it
	}
	return definition
}

// only returns the fields that are named.
func (v values) only(names ...string) values {
	selected := make(values, len(names))
	for _, name := range names {
		selected.set(name, v[name])
	}
	return selected
}

func (v values) set(name, value string) {
	if value == "" {
		delete(v, name)
		return
	}
	v[name] = value
}

// differing returns the sorted names of the fields in which v and other differ.
func (v values) differing(other values) (names []string) {
	for name, value := range v {
		if other[name] != value {
			names = append(names, name)
		}
	}
	for name := range other {
		if v[name] == "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (v values) equal(other values) bool { return maps.Equal(v, other) }

// digestBytes makes an accidental collision negligible, and keeps a declaration small.
const digestBytes = 9

// digest returns the form of a field's value that a declaration stores. That of a default is "".
//
// Clusters keep digests for years, so the result must never change. TestDigestsAreStable pins it.
func digest(value string) string {
	if value == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(value))
	return base64.RawURLEncoding.EncodeToString(sum[:digestBytes])
}
