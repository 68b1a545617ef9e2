package input

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

var errWhole = errors.New("want an integer")

// Whole parses an integer and returns it in canonical decimal form. Leading zeros do not mean
// octal, so 010 is ten. It also accepts forms such as 7.0 and 1e3.
func Whole(s string) (string, error) {
	s = Trim(s)
	digits, negative := strings.CutPrefix(s, "-")
	if !negative {
		digits = strings.TrimPrefix(s, "+")
	}
	if digits == "" || digits[0] == '-' || digits[0] == '+' {
		return "", errWhole
	}
	if strings.Trim(digits, "0123456789") != "" {
		n, err := parseOtherInteger(digits)
		if err != nil {
			return "", err
		}
		digits = strconv.FormatInt(n, 10)
	}
	digits = strings.TrimLeft(digits, "0")
	if digits == "" {
		return "0", nil
	}
	if negative {
		digits = "-" + digits
	}
	return digits, nil
}

// parseOtherInteger parses an integer that has characters other than decimal digits, such as 0x10,
// 1_000, 7.0 or 1e3.
func parseOtherInteger(s string) (int64, error) {
	if n, err := strconv.ParseInt(s, 0, 64); err == nil {
		return n, nil
	}
	const exact = 1 << 53
	n, err := strconv.ParseFloat(s, 64)
	if err != nil || n != math.Trunc(n) || n > exact {
		return 0, errWhole
	}
	return int64(n), nil
}
