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

// verbatimFlags are not normalized, because their value is arbitrary text: a payload, a program or
// a checkpoint.
var verbatimFlags = []string{"payload", "start-payload", "exec", "initial", "save"}

// enumFlags are flags whose value is one of a few lowercase words.
var enumFlags = []string{"log-format", "log-level", "mode", "on-conflict", "output", "raft-profile"}

// identifierFlags are flags whose value is a name that may begin or end with a space.
var identifierFlags = []string{
	"kind", "on-failure", "fair-key", "unique-key", "singleton-key", "sticky-key",
	"waiting-for", "message-id", "from-step", "only-step",
}

// notRepeatable are flags for which keeping only the last value would silently lose tasks or widen
// a selection.
var notRepeatable = map[string]string{
	"from-file":   "run the command once for each file",
	"where":       "combine the filters with &&",
	"waiting-for": "use --where for several names",
}

// rejectRepeat wraps read to reject a second, different value of a flag in notRepeatable.
func rejectRepeat(flag *pflag.Flag, read func(string) (string, error)) func(string) (string, error) {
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

// Replace sets a flag to a value that the program has computed, even if the user cannot repeat the
// flag.
func Replace(flag *pflag.Flag, value string) error {
	if t, ok := flag.Value.(typed); ok {
		return t.Value.Set(value)
	}
	return flag.Value.Set(value)
}

// ReadAsTyped makes the flags of cmd and its subcommands parse their values with package input.
// This applies to values from the command line, the environment and the config file.
func ReadAsTyped(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.PersistentFlags(), cmd.Flags()} {
		flags.VisitAll(func(flag *pflag.Flag) {
			if _, done := flag.Value.(interface{ typed() }); done || slices.Contains(verbatimFlags, flag.Name) {
				return
			}
			read := readers[flag.Value.Type()]
			if slices.Contains(enumFlags, flag.Name) {
				read = func(s string) (string, error) { return strings.ToLower(input.Trim(s)), nil }
			}
			if slices.Contains(identifierFlags, flag.Name) {
				read = func(s string) (string, error) { return input.Identifier(s), nil }
			}
			if read == nil {
				return
			}
			if strings.HasSuffix(flag.Name, "rate") && flag.Value.Type() == "bytes" { // Users often add "/s" to a rate.
				read = func(s string) (string, error) { return strings.TrimSuffix(input.Trim(s), "/s"), nil }
			}
			read = rejectRepeat(flag, withWords(flags, flag, read))
			if slices.Contains([]string{"0", "0s", "[]"}, flag.DefValue) {
				flag.DefValue = "" // pflag omits a zero default from the help only for its own value types.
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

// typed wraps a flag value, and normalizes the text with read before setting it.
type typed struct {
	pflag.Value
	read func(string) (string, error)
}

func (typed) typed() {}

// Set implements pflag.Value. Its errors describe the expected format.
func (t typed) Set(s string) error {
	text, err := t.read(s)
	if err != nil {
		return err
	}
	return t.Value.Set(text)
}

// typedList wraps a slice flag. It keeps the pflag.SliceValue interface, so that shell completion
// offers the flag repeatedly.
type typedList struct {
	typed
	pflag.SliceValue
}

// typedBool wraps a Boolean flag.
type typedBool struct{ typed }

// IsBoolFlag reports to pflag that the flag needs no value.
func (typedBool) IsBoolFlag() bool { return true }

// readers maps pflag type names to functions that convert user input to the syntax that pflag parses.
var readers = map[string]func(string) (string, error){
	"string":        func(s string) (string, error) { return input.Trim(s), nil },
	"stringArray":   func(s string) (string, error) { return input.Trim(s), nil },
	"float64":       func(s string) (string, error) { return input.Trim(s), nil },
	"bytes":         func(s string) (string, error) { return input.Trim(s), nil },
	"bool":          readBool,
	"int":           readInteger(strconv.IntSize, true),
	"uint32":        readInteger(32, false),
	"uint64":        readInteger(64, false),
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

func readInteger(bits int, signed bool) func(string) (string, error) {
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

// Pairs is a flag value of the form key=value,key=value, such as labels. Repeating the flag adds
// more pairs.
type Pairs struct {
	to      *map[string]string
	changed bool
}

// PairsVar registers a Pairs flag.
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
