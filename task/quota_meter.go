package task

import (
	"iter"
	"slices"
	"strings"
)

// meter attributes memory and payloads to queues, and through them to quotas. Like the Footprint,
// its figures never affect the result of Apply. It notes which records an entry changes, and
// measures them again when the entry ends.
//
// Invariant: between entries, the metered part of a quota's use is the sum of its accounts and of
// the items that name one of its accounts.
type meter struct {
	mode   meterMode
	wanted meterMode // takes effect when the entry ends

	accounts []*account // by number; index 0 is unused
	free     []uint32
	byName   map[string]uint32

	charges []*[chargePage]charge // by slot
	pages   int
	shapes  map[sharedShape]int // number of tasks
	items   map[itemKey]*item
	windows map[uniqueKey]uint32 // accounts of unique keys that have a window

	changedTasks []slot
	changedItems []itemKey
}

// meterMode selects the records that are metered.
type meterMode uint8

const (
	meterOff      meterMode = iota
	meterJournals           // a queue has max_bytes: only tasks with a journal
	meterAll                // a quota exists
)

// account holds the use of a queue name or pattern. It outlives its queue, so that deleting the
// queue frees none of the quota that its dead letters in another queue or its unique windows still
// use.
type account struct {
	name     string
	quotas   []*Quota
	use      QuotaUse // of its tasks and unique windows
	journals uint64   // bytes of the journals of its tasks, without dead letters
	refs     int
}

// charge is what a task adds to an account. The zero value stands for a task that is not metered.
type charge struct {
	sharedShape
	memory, payload uint32
	journal         uint32 // or deadCharge; may also have outsideCharge
}

const (
	// deadCharge marks the charge of a dead letter, whose journal is not counted separately.
	deadCharge = 1 << 31
	// outsideCharge marks the charge of a task that was added from outside its quota; see
	// MarkOutside.
	outsideCharge = 1 << 30
)

// sharedShape is the memory that an account's tasks of one shape share.
type sharedShape struct{ account, shape, shapeBytes uint32 }

func (c charge) use() QuotaUse {
	use := QuotaUse{MemoryBytes: uint64(c.memory), PayloadBytes: uint64(c.payload)}
	if c.journal&deadCharge != 0 {
		use.parts[partDead] = use.MemoryBytes
		use.parts[partDeadPayloads] = use.PayloadBytes
	}
	if c.journal&outsideCharge != 0 { // the task may be the only one of its shape
		use.parts[partOutside] = use.MemoryBytes + uint64(c.shapeBytes)
		use.parts[partOutsidePayloads] = use.PayloadBytes
	}
	return use
}

const (
	chargePage      = 1024
	chargeFootprint = 24
	// meteredFootprint is the memory of one entry in the meter's maps.
	meteredFootprint = 48
	windowBytes      = uniqueFootprint + alarmFootprint + meteredFootprint
)

// windowUse is the memory of a unique window.
var windowUse = QuotaUse{MemoryBytes: windowBytes, parts: useParts{partWindows: windowBytes}}

// itemKey identifies a queue, session, schedule, workflow or batch.
type itemKey struct {
	kind Kind
	id   uint64
}

// item is a record that can involve several queues. It counts once toward each quota that covers
// one of them.
type item struct {
	accounts []uint32
	use      QuotaUse
}

func newMeter() meter {
	return meter{
		accounts: make([]*account, 1), byName: map[string]uint32{},
		shapes: map[sharedShape]int{}, items: map[itemKey]*item{}, windows: map[uniqueKey]uint32{},
	}
}

// footprint estimates the meter's own memory.
func (t *meter) footprint() int {
	return t.pages*chargePage*chargeFootprint + (len(t.shapes)+len(t.windows)+2*len(t.items))*meteredFootprint
}

// Metered reports whether a quota may refuse work.
func (m *Machine) Metered() bool { return m.meter.mode == meterAll }

// resetMeter stops metering for quotas. It keeps the queues of unique windows, which cannot be
// found again.
func (m *Machine) resetMeter() {
	old := m.meter
	m.meter = newMeter()
	for key := range old.windows {
		m.meterWindow(key, old.queueOfWindow(key))
	}
	for q := range m.allQueues() {
		m.meter.noteSettings(q)
	}
}

func (t *meter) noteSettings(q *queue) {
	if q.settings.MaxBytes != 0 {
		t.wanted = max(t.wanted, meterJournals)
	}
	t.noteItem(KindQueue, uint64(q.number))
}

func (t *meter) noteTask(s slot) {
	if n := len(t.changedTasks); t.mode != meterOff && (n == 0 || t.changedTasks[n-1] != s) {
		t.changedTasks = append(t.changedTasks, s)
	}
}

func (t *meter) noteItem(kind Kind, id uint64) {
	if n, key := len(t.changedItems), (itemKey{kind, id}); t.mode == meterAll && (n == 0 || t.changedItems[n-1] != key) {
		t.changedItems = append(t.changedItems, key)
	}
}

// settleMeter measures the records that have changed, or all records if the meter has to cover more
// than before.
func (m *Machine) settleMeter() {
	t := &m.meter
	if t.wanted > t.mode && m.level >= LevelQuotas {
		t.mode = t.wanted
		m.meterEverything()
	}
	for _, s := range t.changedTasks {
		m.meterTask(s)
	}
	for _, key := range t.changedItems {
		m.meterItem(key)
	}
	t.changedTasks = t.changedTasks[:0]
	t.changedItems = t.changedItems[:0]
}

func (m *Machine) meterEverything() {
	m.index.after(0, func(s slot) bool {
		m.meterTask(s)
		if r := m.tasks.at(s); r.flags&flagHoldsUnique != 0 && m.meter.mode == meterAll {
			q := m.queueOf(r)
			m.meterWindow(makeUniqueKey(q.number, m.coldOf(r).uniqueKey), q.name)
		}
		return true
	})
	if m.meter.mode == meterAll {
		for key := range m.meteredItems() {
			m.meterItem(key)
		}
	}
}

// acquireAccount returns the number of a name's account, and adds a reference to it.
func (m *Machine) acquireAccount(name string) uint32 {
	t := &m.meter
	n := t.byName[name]
	if n == 0 {
		if last := len(t.free) - 1; last >= 0 {
			n = t.free[last]
			t.free = t.free[:last]
		} else {
			n = uint32(len(t.accounts))
			t.accounts = append(t.accounts, nil)
		}
		t.accounts[n] = &account{name: strings.Clone(name), quotas: m.quotasOf(name)}
		t.byName[t.accounts[n].name] = n
	}
	t.accounts[n].refs++
	return n
}

func (t *meter) releaseAccount(n uint32) {
	a := t.accounts[n]
	a.refs--
	if a.refs == 0 {
		delete(t.byName, a.name)
		t.accounts[n] = nil
		t.free = append(t.free, n)
	}
}

func (a *account) add(use QuotaUse) {
	a.use.Add(use)
	addUse(a.quotas, use)
}

func (t *meter) addQuota(quota *Quota) {
	t.wanted = meterAll
	for _, a := range t.accounts {
		if a != nil && MatchQueue(quota.Pattern, a.name) {
			a.quotas = withQuota(a.quotas, quota)
			quota.Use.Add(a.use)
		}
	}
	for _, it := range t.items {
		if slices.Contains(t.quotasOfItem(it), quota) {
			quota.Use.Add(it.use)
		}
	}
}

func (t *meter) removeQuota(quota *Quota) {
	for _, a := range t.accounts {
		if a != nil {
			a.quotas = withoutQuota(a.quotas, quota)
		}
	}
}

// measureTask returns the queue to which a task is charged, and its charge without the account. A
// dead letter is charged to the queue in which it died, so that a shared dead letter queue is no
// way around a quota.
func (m *Machine) measureTask(r *record) (queue string, c charge) {
	queue = m.queueOf(r).name
	memory := taskFootprint + chargeFootprint
	c.shape = r.shape
	c.shapeBytes = shapeBytes
	c.payload = r.payloadLen
	if r.state == DeadLetter {
		c.journal = deadCharge
	}
	c.memory = uint32(memory)
	if r.cold == 0 {
		return queue, c
	}
	memory += m.arena.size(r.cold) + b2i(r.flags&flagHoldsUnique != 0)*uniqueFootprint + b2i(r.flags&flagParents != 0)*parentFootprint
	if m.tasks.shape(r).keys != 0 {
		keys := m.keysOf(r)
		c.shapeBytes += uint32(keys.footprint() + laneFootprint + b2i(len(keys.require) > 0)*stageFootprint)
	}
	if r.flags&flagJournal != 0 {
		usage := m.journalOf(r).usage()
		c.payload += uint32(usage.valueBytes)
		if countsForQuota(r.state) {
			c.journal = uint32(usage.bytes + usage.valueBytes)
		}
	}
	if r.state == DeadLetter {
		queue = first(m.coldOf(r).origin, queue)
	}
	if m.isOutside(r) {
		c.journal |= outsideCharge
	}
	c.memory = uint32(memory)
	return queue, c
}

// shapeBytes is the memory of a shape without dispatch keys, assuming that it has a kind of its own.
const shapeBytes = shapeFootprint + kindFootprint + cohortFootprint + meteredFootprint

func (t *meter) chargeOf(s slot) charge {
	if page := int(s / chargePage); page < len(t.charges) && t.charges[page] != nil {
		return t.charges[page][s%chargePage]
	}
	return charge{}
}

func (t *meter) setCharge(s slot, c charge) {
	page := int(s / chargePage)
	for page >= len(t.charges) {
		t.charges = append(t.charges, nil)
	}
	if t.charges[page] == nil {
		t.charges[page] = new([chargePage]charge)
		t.pages++
	}
	t.charges[page][s%chargePage] = c
}

// meterTask replaces the charge of a slot with that of the task that is in it now, if any.
func (m *Machine) meterTask(s slot) {
	t := &m.meter
	r := m.tasks.at(s)
	was := t.chargeOf(s)
	now := charge{}
	if (t.mode == meterAll || r.flags&flagJournal != 0) && m.index.get(r.id) == s {
		var queue string
		queue, now = m.measureTask(r)
		now.account = m.acquireAccount(queue)
	}
	if now != was {
		t.book(now, +1)
		t.book(was, -1)
		t.setCharge(s, now)
	}
	if was.account != 0 {
		t.releaseAccount(was.account)
	}
}

// book adds (sign +1) or subtracts (sign -1) a charge.
func (t *meter) book(c charge, sign int) {
	if c.account == 0 {
		return
	}
	a := t.accounts[c.account]
	use := c.use()
	tasks := t.shapes[c.sharedShape]
	if tasks == 0 || tasks+sign == 0 {
		use.MemoryBytes += uint64(c.shapeBytes)
	}
	if tasks+sign == 0 {
		delete(t.shapes, c.sharedShape)
	} else {
		t.shapes[c.sharedShape] = tasks + sign
	}
	if sign < 0 {
		use = use.Negated()
	}
	a.add(use)
	a.journals += uint64(sign * int(c.journal&^(deadCharge|outsideCharge)))
}

// meterWindow charges a unique key to a queue if the key has a window, which can outlive its task.
func (m *Machine) meterWindow(key uniqueKey, queue string) {
	if t := &m.meter; t.windows[key] == 0 && m.unique[key].until != 0 {
		t.windows[key] = m.acquireAccount(queue)
		t.accounts[t.windows[key]].add(windowUse)
	}
}

// dropKey removes the entry of a unique key.
func (m *Machine) dropKey(key uniqueKey) {
	delete(m.unique, key)
	if t := &m.meter; t.windows[key] != 0 {
		t.accounts[t.windows[key]].add(windowUse.Negated())
		t.releaseAccount(t.windows[key])
		delete(t.windows, key)
	}
}

// queueOfWindow returns the queue to which a unique key is charged, or "".
func (t *meter) queueOfWindow(key uniqueKey) string {
	if n := t.windows[key]; n != 0 {
		return t.accounts[n].name
	}
	return ""
}

// meteredItems yields all records that can be items, in no particular order.
func (m *Machine) meteredItems() iter.Seq[itemKey] {
	var keys []itemKey
	for q := range m.allQueues() {
		keys = append(keys, itemKey{KindQueue, uint64(q.number)})
	}
	for id := range m.sessions.byID {
		keys = append(keys, itemKey{KindSession, id})
	}
	for id := range m.schedules.byID {
		keys = append(keys, itemKey{KindSchedule, uint64(id)})
	}
	for id := range m.workflows.byID {
		keys = append(keys, itemKey{KindWorkflow, uint64(id)})
	}
	for id := range m.batches.byID {
		keys = append(keys, itemKey{KindBatch, uint64(id)})
	}
	return slices.Values(keys)
}

// measureItem returns the use of a record, or false if it is gone or can be evicted.
func (m *Machine) measureItem(key itemKey) (use QuotaUse, live bool) {
	size := 0
	part := partGroups
	switch id := ID(key.id); key.kind {
	case KindQueue:
		if q := m.queues[id]; q != m.tombstone {
			part = partQueues
			size = queueFootprint + weightsFootprint(q.settings.FairWeights) + q.controlBytes
		}
	case KindSession:
		if s, ok := m.sessions.get(key.id); ok {
			part = partSessions
			size = s.footprint()
			use.SessionBytes = uint64(size)
		}
	case KindSchedule:
		if s := m.schedules.byID[id]; s != nil {
			part = partSchedules
			size = scheduleFootprint + s.size() + len(s.ledger.blocks)*ledgerFootprint + len(s.runs.ended)*runFootprint
			use.Schedules = 1
		}
	case KindWorkflow:
		if w := m.workflows.byID[id]; w != nil && w.ended == 0 {
			size = w.size()
		}
	case KindBatch:
		if b := m.batches.byID[id]; b != nil && !b.isFinished() {
			size = b.size()
		}
	}
	use.MemoryBytes = uint64(size)
	use.parts[part] = uint64(size)
	return use, size != 0
}

// itemQueues returns the queues and patterns that an existing record involves.
func (m *Machine) itemQueues(key itemKey) (names []string) {
	switch id := ID(key.id); key.kind {
	case KindQueue:
		return []string{m.queues[id].name}
	case KindSession:
		s, _ := m.sessions.get(key.id)
		for i := range s.queues {
			names = append(names, s.queues[i].name)
		}
	case KindSchedule:
		if s := m.schedules.byID[id]; s.groupSize > 0 {
			return (&Schedule{Group: s.group()}).Queues()
		}
		return []string{m.schedules.byID[id].task(occurrence{}).Queue}
	case KindWorkflow:
		return m.workflows.byID[id].queues
	case KindBatch:
		b := m.batches.byID[id]
		if b.owner != nil {
			names = slices.Clone(b.owner.Queues)
		}
		for i := range b.callbacks {
			if c := &b.callbacks[i]; len(c.template) > 0 {
				names = append(names, c.newTask().Queue)
			}
		}
	}
	return names
}

func (m *Machine) meterItem(key itemKey) {
	t := &m.meter
	use, live := m.measureItem(key)
	if !live {
		t.dropItem(key)
		return
	}
	it := t.items[key]
	if it == nil {
		it = &item{}
		for _, name := range m.itemQueues(key) {
			it.accounts = append(it.accounts, m.acquireAccount(name))
		}
		t.items[key] = it
	}
	if use != it.use {
		change := it.use.Negated()
		change.Add(use)
		addUse(t.quotasOfItem(it), change)
		it.use = use
	}
}

// dropItem removes an item. If its record still exists, it must be noted again.
func (t *meter) dropItem(key itemKey) {
	it := t.items[key]
	if it == nil {
		return
	}
	addUse(t.quotasOfItem(it), it.use.Negated())
	for _, n := range it.accounts {
		t.releaseAccount(n)
	}
	delete(t.items, key)
}

func (t *meter) quotasOfItem(it *item) (all []*Quota) {
	for _, n := range it.accounts {
		all = unionOfQuotas(all, t.accounts[n].quotas)
	}
	return all
}

// quotasOfAll returns the quotas that cover at least one of the names.
func (m *Machine) quotasOfAll(names []string) (all []*Quota) {
	for _, name := range names {
		all = unionOfQuotas(all, m.quotasOf(name))
	}
	return all
}

func unionOfQuotas(a, b []*Quota) []*Quota {
	if len(a) == 0 {
		return b
	}
	for _, quota := range b {
		if !slices.Contains(a, quota) {
			a = withQuota(a, quota)
		}
	}
	return a
}
