package steprules

import (
	"errors"
	"os"
	"strings"
)

// ledger is the path of a file to which the handlers and the operator of one run append lines: ACTOR EVENT LABEL VALUE.
type ledger string

// operator is the actor for the test's own lines. Each attempt is an actor with a random name.
const operator = "operator"

// event is one line of a ledger.
type event struct{ actor, kind, label, value string }

func (l ledger) add(words ...string) error {
	f, err := os.OpenFile(string(l), os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(words, " ") + " \n")
	return errors.Join(err, f.Close())
}

func (l ledger) text() string {
	data, _ := os.ReadFile(string(l)) // it is empty until the first line
	return string(data)
}

// count returns how many lines have these consecutive words.
func (l ledger) count(words string) int { return strings.Count(l.text(), " "+words+" ") }

func parse(text string) (events []event) {
	for line := range strings.Lines(text) {
		if words := append(strings.Fields(line), "", ""); len(words) >= 4 {
			events = append(events, event{words[0], words[1], words[2], words[3]})
		}
	}
	return events
}
