package render

import "bytes"

const (
	escape = 0x1b
	bell   = 0x07

	// controlIntroducer begins the escape sequences that set colors, move the cursor and clear the
	// screen.
	controlIntroducer = "\x1b["
)

// sequence returns the length of the escape sequence at the start of text, or 0 if it is incomplete.
func sequence(text []byte) int {
	if len(text) < 2 {
		return 0
	}
	switch text[1] {
	case '[':
		for i := 2; i < len(text); i++ {
			if text[i] >= 0x40 && text[i] <= 0x7e {
				return i + 1
			}
		}
		return 0
	case ']', 'P', '^', '_', 'X': // a control string, which extends to its terminator
		for i := 2; i < len(text); i++ {
			if text[i] == bell {
				return i + 1
			}
			if text[i] == escape && i+1 < len(text) && text[i+1] == '\\' {
				return i + 2
			}
		}
		return 0
	}
	return 2
}

// dropControlSequences removes the sequences that consist of controlIntroducer, parameters and a
// final byte. It keeps any other sequence, because that may contain part of a message.
func dropControlSequences(text []byte) (out []byte) {
	notParameter := func(r rune) bool { return r < '0' || r > '?' }
	for {
		at := bytes.Index(text, []byte(controlIntroducer))
		if at < 0 {
			return append(out, text...)
		}
		out = append(out, text[:at]...)
		text = text[at:]
		n := sequence(text)
		if n == 0 || bytes.ContainsFunc(text[len(controlIntroducer):n-1], notParameter) {
			out = append(out, controlIntroducer...)
			n = len(controlIntroducer)
		}
		text = text[n:]
	}
}
