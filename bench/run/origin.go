package main

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"time"
)

// origin returns the only statement of the version, the machine and the date on the page of results.
func origin(version string, now time.Time) string {
	processor := procField("/proc/cpuinfo", "model name")
	if processor == "" {
		processor = runtime.GOARCH
	}
	memory := ""
	if kib, err := strconv.ParseFloat(procField("/proc/meminfo", "MemTotal"), 64); err == nil {
		memory = fmt.Sprintf(" and %.0f GiB of memory", kib/(1<<20))
	}
	return fmt.Sprintf("These are the results of Rowlock %s on Linux with %d cores (%s)%s, measured on %s.\n",
		version, runtime.NumCPU(), processor, memory, now.Format(time.DateOnly))
}

// procField returns the first value of a field in a file of /proc, without the unit kB. It returns ""
// if the file or the field is missing.
func procField(file, name string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	match := regexp.MustCompile(`(?m)^` + name + `\s*:\s*(.*?)(?: kB)?$`).FindSubmatch(text)
	if match == nil {
		return ""
	}
	return string(match[1])
}

// roundsNote says how many rounds are behind each figure of a table.
func roundsNote(rounds int) string {
	if rounds == 1 {
		return "Each figure comes from one round."
	}
	return fmt.Sprintf("Each figure is the median of %d rounds.", rounds)
}
