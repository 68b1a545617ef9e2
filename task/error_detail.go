package task

// levelErrorDetail is the feature level that introduces LimitErrorDetail.
const levelErrorDetail = level5

// ErrorDetail is how much a task keeps of its errors and progress message.
type ErrorDetail uint8

// The values are part of the log format.
const (
	// DetailFull keeps the last 10 errors, with up to 4 KiB of text each.
	DetailFull ErrorDetail = iota
	// DetailBrief keeps only the last error, and truncates messages to 256 bytes.
	DetailBrief
	// DetailNone keeps only the time, attempt and cause of the last error.
	DetailNone
)

const (
	briefText = 256
	// droppedText replaces an error message under DetailNone.
	droppedText = "(memory was full)"
)

// LimitErrorDetail applies to the commands that follow it in the same entry. The leader adds it when memory is short: outcomes
// can't be refused, and a task with ten long errors needs over 200 times the memory that it was admitted with.
type LimitErrorDetail struct{ Detail ErrorDetail }

func (c *LimitErrorDetail) encode(b []byte) []byte { return append(b, byte(c.Detail)) }
func (c *LimitErrorDetail) decode(r *reader)       { c.Detail = ErrorDetail(r.byteMax(byte(DetailNone))) }

func (m *Machine) limitErrorDetail(c *LimitErrorDetail) Result {
	if m.level < levelErrorDetail {
		return Result{Code: Invalid}
	}
	m.detail = c.Detail
	return Result{}
}

// trim shortens a task's errors and progress message to the detail d. It is called after either is recorded.
func (d ErrorDetail) trim(c *cold) {
	if d == DetailFull {
		return
	}
	c.progress.Message = cut(c.progress.Message, briefText)
	if d == DetailNone {
		c.progress.Message = ""
	}
	if len(c.errors) == 0 {
		return
	}
	c.errors = c.errors[len(c.errors)-1:]
	last := &c.errors[0]
	last.Message = cut(last.Message, briefText)
	if d == DetailNone {
		last.Message, last.Worker = droppedText, ""
	}
}
