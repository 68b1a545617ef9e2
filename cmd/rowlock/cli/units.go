package cli

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/rowlock/rowlock/input"
)

// ByteSize is a flag value for a number of bytes, such as 268435456, 256MiB or 2GiB.
type ByteSize uint64

var byteUnits = []struct {
	suffix string
	bytes  uint64
}{{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"TiB", 1 << 40}}

// String implements pflag.Value.
func (b *ByteSize) String() string {
	if *b == 0 {
		return ""
	}
	text := strconv.FormatUint(uint64(*b), 10)
	for _, unit := range byteUnits { // Use the largest unit that divides the size.
		if n := uint64(*b); n%unit.bytes == 0 {
			text = strconv.FormatUint(n/unit.bytes, 10) + unit.suffix
		}
	}
	return text
}

// Type implements pflag.Value.
func (b *ByteSize) Type() string { return "bytes" }

// Set implements pflag.Value.
func (b *ByteSize) Set(s string) error {
	n, err := input.Size(s)
	if err == nil {
		*b = ByteSize(n)
	}
	return err
}

// Days is a flag value for a long duration, such as 7d, 2w or 1d12h. It is also printed in days.
type Days time.Duration

const day = 24 * time.Hour

// String implements pflag.Value.
func (d *Days) String() string {
	rest := time.Duration(*d)
	if rest == 0 {
		return "0s"
	}
	text := ""
	if n := rest / day; n > 0 {
		text = fmt.Sprintf("%dd", n)
		rest = rest % day
	}
	if rest != 0 {
		text += rest.String()
	}
	return text
}

// Type implements pflag.Value.
func (d *Days) Type() string { return "duration" }

// maxDays is the longest accepted duration, 100 years.
const maxDays = 100 * 365 * 24 * time.Hour

// Set implements pflag.Value.
func (d *Days) Set(s string) error {
	length, err := input.Duration(s)
	if err != nil || length < 0 || length > maxDays {
		return errors.New("want a duration such as 7d, 2w or 36h")
	}
	*d = Days(length)
	return nil
}
