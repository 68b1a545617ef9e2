package message

import (
	"maps"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	maxOwner = 200
	// maxDeclaration limits a declaration, in bytes. It has room for the longest owner and all settings
	// of a queue.
	maxDeclaration = 1200
)

// CheckOwner validates the owner of a declaration, which may be empty.
func CheckOwner(field, owner string) error {
	if len(owner) > maxOwner || !isDeclarationWord(owner) {
		return fault.Invalid("%s %q must have at most %d letters, digits and the characters ._:/-", field, Clip(owner), maxOwner)
	}
	return nil
}

func isDeclarationWord(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool {
		isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		isDigit := '0' <= r && r <= '9'
		return !isLetter && !isDigit && !strings.ContainsRune("._:/-", r)
	})
}

// Declaration validates and converts the field declared of a request. It may be nil.
func Declaration(in *pb.Declaration) (task.Declaration, error) {
	if err := CheckOwner("declared.owner", in.GetOwner()); err != nil {
		return "", err
	}
	if in.GetOwner() == "" && len(in.GetFields()) > 0 {
		return "", fault.Invalid("declared.owner is required with declared.fields")
	}

	words := []string{in.GetOwner()}
	for _, name := range slices.Sorted(maps.Keys(in.GetFields())) {
		digest := in.GetFields()[name]
		if !isDeclarationWord(name) || !isDeclarationWord(digest) {
			return "", fault.Invalid("declared.fields[%q] is invalid: send declared as you read it", Clip(name))
		}
		words = append(words, name+"="+digest)
	}
	text := strings.Join(words, " ")
	return task.Declaration(text), CheckLength("", "declared", text, maxDeclaration)
}

// ViewDeclaration converts a declaration for a response. It returns nil if it is empty.
func ViewDeclaration(declared task.Declaration) *pb.Declaration {
	if declared == "" {
		return nil
	}
	owner, fields, _ := strings.Cut(string(declared), " ")
	out := &pb.Declaration{Owner: owner, Fields: map[string]string{}}
	for field := range strings.FieldsSeq(fields) {
		name, digest, _ := strings.Cut(field, "=")
		out.Fields[name] = digest
	}
	return out
}
