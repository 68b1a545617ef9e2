package backup

import (
	"errors"

	"github.com/spf13/pflag"
)

// errDash refuses "-" as a path. It conventionally means a standard stream, so nobody who passes it
// wants a file of that name.
var errDash = errors.New("standard input and output are not supported here: specify a path")

// pathValue is the value of a flag that names a file, a directory or a destination.
type pathValue struct{ pflag.Value }

func (v pathValue) Set(path string) error {
	if path == "-" {
		return errDash
	}
	return v.Value.Set(path)
}

// refuseDash makes the named flags return errDash.
func refuseDash(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		flag.Value = pathValue{flag.Value}
	}
}
