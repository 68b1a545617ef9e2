package cli

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/input"
)

// asWritten are flags whose value is the user's own text: a payload, a program or a checkpoint.
var asWritten = []string{"payload", "exec", "initial", "save"}

// choices are flags whose value is one of a few words in small letters.
var choices = []string{"log-format", "log-level", "mode", "on-conflict", "output", "raft-profile"}

// notRepeatable are flags for which keeping only the last value would silently lose tasks or widen a selection.
var notRepeatable = map[string]string{"from-file": "run the command once for each file", "where": "combine the filters with &&"}

// refuseRepeat rejects a second, different value of a flag in notRepeatable.
func refuseRepeat(flag *pflag.Flag, read func(string) (string, error)) func(string) (string, error) {
	advice, ok := notRepeatable[flag.Name]
	if !ok || flag.Value.Type() != "string" {
		return read
	}
	return func(s string) (string, error) {
		value, err := read(s)
		if err == nil && flag.Changed && value != flag.Value.String() {
			return "", errors.New("the flag can be given only once: " + advice)
		}
		return value, err
	}
}

// Replace sets a flag to a value that the program has computed, even if the user cannot repeat the flag.
func Replace(flag *pflag.Flag, value string) error {
	if t, ok := flag.Value.(typed); ok {
		return t.Value.Set(value)
	}
	return flag.Value.Set(value)
}

// ReadAsTyped lets the flags of a command, and of those below it, read their values as package input does, wherever they come from:
// the command line, the environment or the config file.
func ReadAsTyped(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.PersistentFlags(), cmd.Flags()} {
		flags.VisitAll(func(flag *pflag.Flag) {
			if _, done := flag.Value.(interface{ typed() }); done || slices.Contains(asWritten, flag.Name) {
				return
			}
			read := readers[flag.Value.Type()]
			if slices.Contains(choices, flag.Name) {
				read = func(s string) (string, error) { return strings.ToLower(input.Trim(s)), nil }
			}
			if read == nil {
				return
			}
			if strings.HasSuffix(flag.Name, "rate") && flag.Value.Type() == "bytes" { // by second, which people add
				read = func(s string) (string, error) { return strings.TrimSuffix(input.Trim(s), "/s"), nil }
			}
			read = refuseRepeat(flag, withWords(flags, flag, read))
			if slices.Contains([]string{"0", "0s", "[]"}, flag.DefValue) {
				flag.DefValue = "" // pflag knows a default that goes without saying by types of its own
			}
			v := typed{flag.Value, read}
			switch inner := flag.Value.(type) {
			case pflag.SliceValue:
				flag.Value = typedList{v, inner}
			case interface{ IsBoolFlag() bool }:
				flag.Value = typedBool{v}
			default:
				flag.Value = v
			}
		})
	}
	for _, sub := range cmd.Commands() {
		ReadAsTyped(sub)
	}
}

// typed is a flag's value that is read before it is set.
type typed struct {
	pflag.Value
	read func(string) (string, error)
}

func (typed) typed() {}

// Set implements pflag.Value. The error says what would be right.
func (t typed) Set(s string) error {
	text, err := t.read(s)
	if err != nil {
		return err
	}
	return t.Value.Set(text)
}

// typedList is one that shells complete several times.
type typedList struct {
	typed
	pflag.SliceValue
}

// typedBool is one that needs no value.
type typedBool struct{ typed }

// IsBoolFlag tells pflag so.
func (typedBool) IsBoolFlag() bool { return true }

// readers return a value as pflag's own types read it, by their names.
var readers = map[string]func(string) (string, error){
	"string":        func(s string) (string, error) { return input.Trim(s), nil },
	"stringArray":   func(s string) (string, error) { return input.Trim(s), nil },
	"float64":       func(s string) (string, error) { return input.Trim(s), nil },
	"bytes":         func(s string) (string, error) { return input.Trim(s), nil },
	"bool":          readBool,
	"int":           readWhole(strconv.IntSize, true),
	"uint32":        readWhole(32, false),
	"uint64":        readWhole(64, false),
	"duration":      readDuration,
	"durationSlice": readDurations,
	"stringSlice":   readList,
}

func readBool(s string) (string, error) {
	word, _ := input.Name(s, []string{"true", "false", "yes", "no", "on", "off", "t", "f", "1", "0"})
	switch word {
	case "true", "yes", "on", "t", "1":
		return "true", nil
	case "":
		return "", errors.New("want true or false")
	}
	return "false", nil
}

func readWhole(bits int, signed bool) func(string) (string, error) {
	return func(s string) (string, error) {
		digits, err := input.Whole(s)
		if signed {
			if err == nil {
				_, err = strconv.ParseInt(digits, 10, bits)
			}
			if err != nil {
				return "", errors.New("want an integer")
			}
			return digits, nil
		}
		if err == nil {
			_, err = strconv.ParseUint(digits, 10, bits)
		}
		if err != nil {
			return "", errors.New("want a non-negative integer")
		}
		return digits, nil
	}
}

func readDuration(s string) (string, error) {
	d, err := input.Duration(s)
	return d.String(), err
}

func readDurations(s string) (string, error) {
	items, err := input.List(s)
	for i := range items {
		if err == nil {
			items[i], err = readDuration(items[i])
		}
	}
	if err != nil {
		return "", errors.New("want durations such as 1s,10s,1m")
	}
	return strings.Join(items, ","), nil
}

func readList(s string) (string, error) {
	items, err := input.List(s)
	return input.JoinList(items), err
}

// Pairs is a flag for keys with values, such as labels: key=value,key=value. It may be given again, for more.
type Pairs struct {
	to      *map[string]string
	changed bool
}

// PairsVar adds a flag for keys with values.
func PairsVar(flags *pflag.FlagSet, to *map[string]string, name, usage string) {
	flags.Var(&Pairs{to: to}, name, usage)
}

// Set implements pflag.Value.
func (p *Pairs) Set(s string) error {
	pairs, err := input.Pairs(s)
	if err != nil {
		return errors.New("want key=value[,key=value…]: " + err.Error())
	}
	if !p.changed || *p.to == nil {
		*p.to = make(map[string]string, len(pairs))
	}
	p.changed = true
	for _, pair := range pairs {
		(*p.to)[pair.Key] = pair.Value
	}
	return nil
}

// Type implements pflag.Value.
func (*Pairs) Type() string { return "stringToString" }

// String implements pflag.Value.
func (p *Pairs) String() string {
	if p.to == nil || len(*p.to) == 0 {
		return ""
	}
	items := make([]string, 0, len(*p.to))
	for key, value := range *p.to {
		items = append(items, key+"="+value)
	}
	slices.Sort(items)
	return "[" + input.JoinList(items) + "]"
}
