package task

type holdTable struct{ count int }

func (t *holdTable) add() { t.count++ }
