package task_test

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/internal/test/commands"
	"github.com/rowlock/rowlock/task"
)

func TestEveryOpcodeHasItsCommandAndSamples(t *testing.T) {
	for i, c := range task.EmptyCommands() {
		if c == nil {
			t.Fatalf("opcode %d has no row in commandTypes", i+1)
		}
		if got := task.Opcode(c); got != i+1 {
			t.Errorf("opcode %d is decoded as %T, which has opcode %d", i+1, c, got)
		}
		if !slices.ContainsFunc(sampleCommands(), func(s task.Command) bool { return task.Opcode(s) == i+1 }) {
			t.Errorf("sampleCommands has no %T", c)
		}
		if !slices.ContainsFunc(commands.All(), func(s commands.Sample) bool { return task.Opcode(s.Command) == i+1 }) {
			t.Errorf("internal/test/commands has no %T: add it with its traits", c)
		}
	}
}

// The previous release has the opcodes up to CutErrors.
func TestNewCommandsRequireTheUnreleasedLevel(t *testing.T) {
	for _, c := range task.EmptyCommands()[task.Opcode(&task.CutErrors{}):] {
		if c == nil { // reported above
			continue
		}
		if got := task.LevelOf(c); got != task.SupportedLevel {
			t.Errorf("%T has level %d, want %d", c, got, task.SupportedLevel)
		}
	}
}
