package zoneinfo

import (
	"strings"

	"github.com/rowlock/rowlock/input"
)

// Spelling returns a time zone name with the IANA database's spelling, such as Europe/Berlin for
// europe/berlin, because other systems require the exact spelling. It returns a name that the
// embedded data lacks unchanged.
func Spelling(name string) string {
	typed := strings.ReplaceAll(input.Trim(name), " ", "_")
	if typed == "" {
		return name
	}
	for _, file := range process().embedded.File {
		if len(file.Name) == len(typed) && strings.EqualFold(file.Name, typed) {
			return file.Name
		}
	}
	return name
}
