package input

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// sizes maps lowercase unit names to numbers of bytes.
var sizes = map[string]uint64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// maxSize is the largest accepted size.
const maxSize = 1 << 62

// Size parses a number of bytes, such as 268435456, 512MiB, 64Mi, 1.5GiB or 64MB (64,000,000). It
// rejects 64M, which could mean either MiB or MB.
func Size(s string) (uint64, error) {
	s = Trim(s)
	end := strings.IndexFunc(s, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end < 0 {
		end = len(s)
	}
	number := s[:end]
	name := strings.TrimSpace(s[end:])
	if len(name) == 1 && strings.ContainsAny(name, "kmgtKMGT") && number != "" {
		upper := strings.ToUpper(name)
		return 0, errors.New(upper + " is ambiguous: write " + number + upper + "iB (" + binaryWord[upper] + ") or " + number + strings.Replace(upper, "K", "k", 1) + "B (" + decimalWord[upper] + ")")
	}
	unit, ok := sizes[strings.ToLower(name)]
	whole, err := strconv.ParseUint(number, 10, 63)
	if ok && err == nil && whole <= maxSize/unit {
		return whole * unit, nil
	}
	part, err := strconv.ParseFloat(number, 64)
	if ok && err == nil && unit > 1 && strings.Contains(number, ".") && part < float64(maxSize/unit) {
		return uint64(math.Round(part * float64(unit))), nil
	}
	return 0, errors.New("want a number of bytes such as 512MiB, 2GiB or 64MB")
}

var (
	binaryWord  = map[string]string{"K": "1024 bytes each", "M": "1024 KiB each", "G": "1024 MiB each", "T": "1024 GiB each"}
	decimalWord = map[string]string{"K": "1000 bytes each", "M": "1000 kB each", "G": "1000 MB each", "T": "1000 GB each"}
)
