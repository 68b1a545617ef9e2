package input

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// Rate parses a count per duration, such as 100/s, 5/min, 1000/hour, 3/10s or "5 per minute".
func Rate(s string) (n uint32, per time.Duration, err error) {
	wrong := errors.New("want a rate such as 100/s, 5/min or 3/10s")
	number, unit, ok := strings.Cut(strings.Replace(Trim(s), " per ", "/", 1), "/")
	many, err := strconv.ParseUint(strings.TrimSpace(number), 10, 32)
	if !ok || err != nil || many == 0 {
		return 0, 0, wrong
	}
	unit = strings.TrimSpace(unit)
	if unit != "" && (unit[0] < '0' || unit[0] > '9') && unit[0] != '.' {
		unit = "1" + unit
	}
	if per, err = Duration(unit); err != nil || per <= 0 {
		return 0, 0, wrong
	}
	return uint32(many), per, nil
}
