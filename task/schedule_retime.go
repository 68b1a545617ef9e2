package task

import "github.com/rowlock/rowlock/task/internal/wire"

// A schedule's next tick (schedule.go) was computed from the time zone data of the member that led
// at the time. If the present leader's data differs, that tick is at the wrong time. If it is too
// early, the right time would follow as its successor, and the same tick would fire twice. The
// leader therefore moves such ticks with RetimeSchedules.

// RetimeSchedules moves the next ticks of schedules: Items[i] = {Code}. It fires no tick, and
// records nothing in the ledger. It requires LevelRetime.
type RetimeSchedules struct{ Moves []TickMove }

// TickMove replaces a schedule's next tick. The code is WrongState if the tick or the definition has
// changed since the move was computed, or if the tick would move back to a time that has passed.
type TickMove struct {
	Schedule string
	Revision uint64 // the revision of the definition from which the times were computed
	From     Time   // must be the schedule's next tick
	Next     Time   // the new nominal time
	Due      Time   // when Next fires
}

// RetimeSchedules implements Command.

func (*RetimeSchedules) opcode() opcode    { return opRetimeSchedules }
func (*RetimeSchedules) level() uint32     { return LevelRetime }
func (*RetimeSchedules) creates() creation { return creation{} }
func (*RetimeSchedules) needs(*needWalk)   {}

func (c *RetimeSchedules) apply(m *Machine) Result {
	if m.level < LevelRetime {
		return Result{Code: Invalid}
	}
	items := make([]Item, len(c.Moves))
	for i := range c.Moves {
		items[i].Code = m.schedules.moveTick(m, &c.Moves[i])
	}
	return Result{Items: items}
}

func (t *scheduleTable) moveTick(m *Machine, move *TickMove) Code {
	schedule, ok := t.byName[move.Schedule]
	if !ok {
		return NoSuchSchedule
	}

	isNext := schedule.next != 0 && schedule.next == move.From
	switch {
	case move.Next == 0 || !isNominalTime(move.Next):
		return Invalid
	case !isNext || schedule.revision != move.Revision:
		return WrongState
	case move.Next <= min(move.From, m.now): // a tick may have fired at that time
		return WrongState
	}

	t.setNextTick(schedule, move.Next, move.Due)
	schedule.touch(m)
	return OK
}

func (c *RetimeSchedules) encode(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(c.Moves)))
	for i := range c.Moves {
		move := &c.Moves[i]
		b = wire.AppendBytes(b, move.Schedule)
		b = wire.AppendUint(b, move.Revision)
		b = wire.AppendInt(b, move.From)
		b = wire.AppendInt(b, move.Next)
		b = wire.AppendInt(b, move.Due)
	}
	return b
}

// minTickMove is the smallest size of an encoded TickMove: one byte for each field.
const minTickMove = 5

func (c *RetimeSchedules) decode(r *reader) {
	c.Moves = make([]TickMove, r.CountOf(minTickMove))
	for i := range c.Moves {
		move := &c.Moves[i]
		move.Schedule = r.Text()
		move.Revision = r.Uint()
		move.From = r.Int()
		move.Next = r.Int()
		move.Due = r.Int()
	}
}
