package task

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
)

// A quota (quota.go) limits what the queues that match a pattern may use together. The meter keeps
// the memory and payload bytes in each quota's use up to date, in these terms:
//
//   - An account has the use of one queue name, and passes each change on to the quotas that cover
//     that name.
//   - A charge is what one task adds to an account. The meter remembers it by slot, so that it can
//     subtract the same amount after the task has changed or is gone.
//   - An item is a record that can involve several queues, such as a session or a workflow.
//   - A window is the time for which a unique key stays taken, even after its task has finished.
//
// While an entry is applied, noteTask and noteItem collect the records that change. When the entry
// ends, meter.settle measures them again and books the differences.

// meter attributes memory and payloads to queues, and through them to quotas. Like the Footprint,
// its figures never affect the result of Apply.
//
// Invariant: between entries, the metered part of a quota's use is the sum of its accounts and of
// the items that name one of its accounts.
type meter struct {
	mode   meterMode
	wanted meterMode // takes effect when the entry ends

	accounts []*account // by number; index 0 is unused
	free     []uint32   // numbers of released accounts, for reuse
	byName   map[string]uint32

	charges []*[chargePage]charge // by slot, in pages that are allocated on first use
	pages   int                   // the number of allocated pages
	shapes  map[sharedShape]int   // the number of tasks that have each
	items   map[itemKey]*item
	windows map[uniqueKey]uint32 // accounts of unique keys that have a window

	// The records that the current entry has changed. They may be listed more than once.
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
	refs     int      // the charges, items and windows that refer to it
}

// charge is what a task adds to an account. The zero value stands for a task that is not metered.
type charge struct {
	sharedShape
	memory, payload uint32
	journal         uint32 // the bytes of its journal, with the flags below in the top bits
}

// Flags in charge.journal.
const (
	// deadCharge marks the charge of a dead letter, whose journal is not counted separately.
	deadCharge = 1 << 31
	// outsideCharge marks the charge of a task that was added from outside its quota; see
	// MarkOutside.
	outsideCharge = 1 << 30
)

// sharedShape is the memory that an account's tasks of one shape share. A shape holds the
// attributes that many tasks have in common, such as the queue and kind, and is stored only once.
type sharedShape struct{ account, shape, shapeBytes uint32 }

// use returns what a charge adds to a quota's use, without the memory of its shape.
func (c charge) use() QuotaUse {
	use := QuotaUse{MemoryBytes: uint64(c.memory), PayloadBytes: uint64(c.payload)}

	// The parts break the use down by its cause.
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
	// chargePage is the number of charges in one page of meter.charges. Each covers one page of the
	// slab, and is freed with it.
	chargePage = container.PageSize
	// chargeFootprint is the size of a charge in bytes.
	chargeFootprint = 24
	// meteredFootprint is the memory of one entry in the meter's maps.
	meteredFootprint = 48
	// windowBytes covers a window's key, its alarm and its entry in meter.windows.
	windowBytes = uniqueFootprint + alarmFootprint + meteredFootprint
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
		accounts: make([]*account, 1),
		byName:   map[string]uint32{},
		shapes:   map[sharedShape]int{},
		items:    map[itemKey]*item{},
		windows:  map[uniqueKey]uint32{},
	}
}

// footprint estimates the meter's own memory.
func (t *meter) footprint() int {
	charges := t.pages * chargePage
	mapEntries := len(t.shapes) + len(t.windows) + 2*len(t.items)
	return charges*chargeFootprint + mapEntries*meteredFootprint
}

// measuresAll reports whether every record is being charged.
func (t *meter) measuresAll() bool { return t.mode == meterAll }

// reset stops metering for quotas. It keeps the queue to which each unique window is charged,
// because a window's key is a hash from which the queue cannot be found again.
func (t *meter) reset(m *Machine) {
	old := *t
	*t = newMeter()
	for key := range old.windows {
		t.chargeWindow(m, key, old.queueOfWindow(key))
	}
	for queue := range m.allQueues() {
		t.noteSettings(queue)
	}
}

// noteSettings notes a queue whose settings have changed. MaxBytes turns on the metering of journals.
func (t *meter) noteSettings(queue *queue) {
	if queue.settings.MaxBytes != 0 {
		t.wanted = max(t.wanted, meterJournals)
	}
	t.noteItem(KindQueue, uint64(queue.number))
}

// noteTask notes that the task in a slot must be measured again when the entry ends.
func (t *meter) noteTask(slot slot) {
	if t.mode == meterOff {
		return
	}
	if last := len(t.changedTasks) - 1; last < 0 || t.changedTasks[last] != slot {
		t.changedTasks = append(t.changedTasks, slot)
	}
}

// noteItem is like noteTask for an item.
func (t *meter) noteItem(kind Kind, id uint64) {
	if t.mode != meterAll {
		return
	}
	key := itemKey{kind, id}
	if last := len(t.changedItems) - 1; last < 0 || t.changedItems[last] != key {
		t.changedItems = append(t.changedItems, key)
	}
}

// settle measures the records that have changed, or all records if the meter has to cover more
// than before.
func (t *meter) settle(m *Machine) {
	if t.wanted > t.mode && m.level >= LevelQuotas {
		t.mode = t.wanted
		t.measureAll(m)
	}

	for _, slot := range t.changedTasks {
		t.chargeTask(m, slot)
	}
	for _, key := range t.changedItems {
		t.chargeItem(m, key)
	}
	t.changedTasks = t.changedTasks[:0]
	t.changedItems = t.changedItems[:0]
}

// measureAll measures all records that the current mode covers.
func (t *meter) measureAll(m *Machine) {
	forQuotas := t.mode == meterAll
	m.index.After(0, func(slot slot) bool {
		t.chargeTask(m, slot)
		if rec := m.tasks.At(slot); forQuotas && rec.hasFlag(flagHoldsUnique) {
			queue := m.queueOf(rec)
			key := makeUniqueKey(queue.number, m.coldOf(rec).uniqueKey)
			t.chargeWindow(m, key, queue.name)
		}
		return true
	})

	if forQuotas {
		for key := range m.meteredItems() {
			t.chargeItem(m, key)
		}
	}
}

// acquireAccount returns the number of a name's account, and adds a reference to it.
func (t *meter) acquireAccount(m *Machine, name string) uint32 {
	number := t.byName[name]
	if number == 0 {
		number = t.newAccountNumber()
		opened := &account{name: strings.Clone(name), quotas: m.quotas.ofQueue(m, name)}
		t.accounts[number] = opened
		t.byName[opened.name] = number
	}
	t.accounts[number].refs++
	return number
}

// newAccountNumber returns an unused index of t.accounts.
func (t *meter) newAccountNumber() uint32 {
	if last := len(t.free) - 1; last >= 0 {
		number := t.free[last]
		t.free = t.free[:last]
		return number
	}
	t.accounts = append(t.accounts, nil)
	return uint32(len(t.accounts) - 1)
}

// releaseAccount removes a reference to an account, and drops the account with the last one.
func (t *meter) releaseAccount(number uint32) {
	account := t.accounts[number]
	account.refs--
	if account.refs == 0 {
		delete(t.byName, account.name)
		t.accounts[number] = nil
		t.free = append(t.free, number)
	}
}

// add adds use, which may be negated, to the account and its quotas.
func (a *account) add(use QuotaUse) {
	a.use.Add(use)
	addUse(a.quotas, use)
}

// addQuota attaches a new quota to the accounts that it covers, and adds what is already metered to
// its use.
func (t *meter) addQuota(quota *Quota) {
	t.wanted = meterAll
	for _, account := range t.accounts {
		if account != nil && MatchQueue(quota.Pattern, account.name) {
			account.quotas = withQuota(account.quotas, quota)
			quota.Use.Add(account.use)
		}
	}
	for _, item := range t.items {
		if slices.Contains(t.quotasOfItem(item), quota) {
			quota.Use.Add(item.use)
		}
	}
}

// removeQuota detaches a quota from all accounts.
func (t *meter) removeQuota(quota *Quota) {
	for _, account := range t.accounts {
		if account != nil {
			account.quotas = withoutQuota(account.quotas, quota)
		}
	}
}

// measureTask returns the queue to which a task is charged, and its charge without the account. A
// dead letter is charged to the queue in which it died, so that a shared dead letter queue is no
// way around a quota.
func (m *Machine) measureTask(rec *record) (queue string, measured charge) {
	queue = m.queueOf(rec).name
	measured = charge{
		sharedShape: sharedShape{shape: rec.shape, shapeBytes: shapeBytes},
		memory:      taskFootprint + chargeFootprint,
		payload:     rec.payloadLen,
	}
	if rec.state == DeadLetter {
		measured.journal = deadCharge
	}
	if rec.cold == 0 { // everything below is in the cold fields, which few tasks have
		return queue, measured
	}

	measured.memory += uint32(rec.cold.Size())
	if rec.hasFlag(flagHoldsUnique) {
		measured.memory += uniqueFootprint
	}
	if rec.hasFlag(flagParents) {
		measured.memory += parentFootprint
	}

	if m.tasks.shape(rec).keys != 0 {
		keys := m.keysOf(rec)
		measured.shapeBytes += uint32(keys.footprint() + laneFootprint)
		if len(keys.require) > 0 {
			measured.shapeBytes += stageFootprint
		}
	}

	if rec.hasFlag(flagJournal) {
		usage := m.journalOf(rec).usage()
		measured.payload += uint32(usage.valueBytes)
		if countsForQuota(rec.state) {
			measured.journal = uint32(usage.bytes + usage.valueBytes)
		}
	}

	if rec.state == DeadLetter {
		queue = cmp.Or(m.coldOf(rec).origin, queue)
	}
	if m.isOutside(rec) {
		measured.journal |= outsideCharge
	}
	return queue, measured
}

// shapeBytes is the memory of a shape without dispatch keys, assuming that it has a kind of its own.
const shapeBytes = shapeFootprint + kindFootprint + cohortFootprint + meteredFootprint

// chargeOf returns the charge that is booked for a slot, or the zero value.
func (t *meter) chargeOf(slot slot) charge {
	page := int(slot / chargePage)
	if page >= len(t.charges) || t.charges[page] == nil {
		return charge{}
	}
	return t.charges[page][slot%chargePage]
}

func (t *meter) setCharge(slot slot, booked charge) {
	page := int(slot / chargePage)
	for page >= len(t.charges) {
		t.charges = append(t.charges, nil)
	}
	if t.charges[page] == nil {
		t.charges[page] = new([chargePage]charge)
		t.pages++
	}
	t.charges[page][slot%chargePage] = booked
}

// moveCharge gives the charge of a task to its new slot.
func (t *meter) moveCharge(from, to slot) {
	if booked := t.chargeOf(from); booked != (charge{}) {
		t.setCharge(to, booked)
		t.setCharge(from, charge{})
	}
}

// trim frees the charges of the slab's empty pages.
func (t *meter) trim(tasks *slab) {
	for page, charges := range t.charges {
		if charges != nil && tasks.IsEmptyPage(page) {
			t.charges[page] = nil
			t.pages--
		}
	}
}

func (t *meter) shrink(s *container.Shrinker) {
	container.ShrinkMap(s, &t.byName)
	container.ShrinkMap(s, &t.shapes)
	container.ShrinkMap(s, &t.items)
	container.ShrinkMap(s, &t.windows)
}

// chargeTask replaces the charge of a slot with that of the task that is in it now, if any.
func (t *meter) chargeTask(m *Machine, slot slot) {
	rec := m.tasks.At(slot)
	previous := t.chargeOf(slot)

	var current charge
	covered := t.mode == meterAll || rec.hasFlag(flagJournal)
	if covered && m.index.Get(rec.id) == slot { // a free slot is not in the index
		var queue string
		queue, current = m.measureTask(rec)
		current.account = t.acquireAccount(m, queue)
	}

	if current != previous {
		t.book(current, +1)
		t.book(previous, -1)
		t.setCharge(slot, current)
	}
	if previous.account != 0 {
		t.releaseAccount(previous.account)
	}
}

// book adds (sign +1) or subtracts (sign -1) a charge.
func (t *meter) book(charge charge, sign int) {
	if charge.account == 0 {
		return
	}

	// The memory of a shape is added with its first task, and subtracted with its last.
	use := charge.use()
	tasksBefore := t.shapes[charge.sharedShape]
	tasksAfter := tasksBefore + sign
	if tasksBefore == 0 || tasksAfter == 0 {
		use.MemoryBytes += uint64(charge.shapeBytes)
	}
	if tasksAfter == 0 {
		delete(t.shapes, charge.sharedShape)
	} else {
		t.shapes[charge.sharedShape] = tasksAfter
	}

	if sign < 0 {
		use = use.Negated()
	}
	account := t.accounts[charge.account]
	account.add(use)
	journalBytes := int(charge.journal &^ (deadCharge | outsideCharge))
	account.journals += uint64(sign * journalBytes)
}

// chargeWindow charges a unique key to a queue if the key has a window, which can outlive its task.
func (t *meter) chargeWindow(m *Machine, key uniqueKey, queue string) {
	alreadyCharged := t.windows[key] != 0
	if alreadyCharged || m.unique[key].until == 0 {
		return
	}
	number := t.acquireAccount(m, queue)
	t.windows[key] = number
	t.accounts[number].add(windowUse)
}

// dropWindow removes the charge for the window of a unique key, if there is one.
func (t *meter) dropWindow(key uniqueKey) {
	if number := t.windows[key]; number != 0 {
		t.accounts[number].add(windowUse.Negated())
		t.releaseAccount(number)
		delete(t.windows, key)
	}
}

// queueOfWindow returns the queue to which a unique key is charged, or "".
func (t *meter) queueOfWindow(key uniqueKey) string {
	if number := t.windows[key]; number != 0 {
		return t.accounts[number].name
	}
	return ""
}

// meteredItems yields all records that can be items, in no particular order.
func (m *Machine) meteredItems() iter.Seq[itemKey] {
	var keys []itemKey
	for queue := range m.allQueues() {
		keys = append(keys, itemKey{KindQueue, uint64(queue.number)})
	}
	for id := range m.sessions.byID {
		keys = append(keys, itemKey{KindSession, id})
	}
	for id := range m.schedules.ids() {
		keys = append(keys, itemKey{KindSchedule, uint64(id)})
	}
	for id := range m.workflows.ids() {
		keys = append(keys, itemKey{KindWorkflow, uint64(id)})
	}
	for id := range m.batches.ids() {
		keys = append(keys, itemKey{KindBatch, uint64(id)})
	}
	return slices.Values(keys)
}

// measure returns the use of a record, or false if it is gone or can be evicted.
func (key itemKey) measure(m *Machine) (use QuotaUse, live bool) {
	size := 0
	part := partGroups
	switch id := ID(key.id); key.kind {
	case KindQueue:
		if queue := m.queues[id]; queue != m.tombstone {
			part = partQueues
			size = queueFootprint + weightsFootprint(queue.settings.FairWeights) + queue.controlBytes
		}
	case KindSession:
		if session, ok := m.sessions.get(key.id); ok {
			part = partSessions
			size = session.footprint()
			use.SessionBytes = uint64(size)
		}
	case KindSchedule:
		if schedule := m.schedules.get(id); schedule != nil {
			part = partSchedules
			size = schedule.footprint()
			use.Schedules = 1
		}
	case KindWorkflow:
		if workflow := m.workflows.get(id); workflow != nil && !workflow.isFinished() {
			size = workflow.size()
		}
	case KindBatch:
		if batch := m.batches.get(id); batch != nil && !batch.isFinished() {
			size = batch.size()
		}
	}

	use.MemoryBytes = uint64(size)
	use.parts[part] = uint64(size)
	return use, size != 0
}

// queueNames returns the queues and patterns that an existing record involves.
func (key itemKey) queueNames(m *Machine) (names []string) {
	switch id := ID(key.id); key.kind {
	case KindQueue:
		return []string{m.queues[id].name}
	case KindSession:
		session, _ := m.sessions.get(key.id)
		for i := range session.queues {
			names = append(names, session.queues[i].name)
		}
	case KindSchedule:
		return m.schedules.get(id).queueNames()
	case KindWorkflow:
		return m.workflows.get(id).queueNames()
	case KindBatch:
		return m.batches.get(id).queueNames()
	}
	return names
}

// chargeItem measures a record again, and adds the difference to its quotas. The record's queues are
// determined only when its item is created.
func (t *meter) chargeItem(m *Machine, key itemKey) {
	use, live := key.measure(m)
	if !live {
		t.dropItem(key)
		return
	}

	metered := t.items[key]
	if metered == nil {
		metered = &item{}
		for _, name := range key.queueNames(m) {
			number := t.acquireAccount(m, name)
			metered.accounts = append(metered.accounts, number)
		}
		t.items[key] = metered
	}

	if use != metered.use {
		change := metered.use.Negated()
		change.Add(use)
		addUse(t.quotasOfItem(metered), change)
		metered.use = use
	}
}

// dropItem removes an item. If its record still exists, it must be noted again.
func (t *meter) dropItem(key itemKey) {
	item := t.items[key]
	if item == nil {
		return
	}
	addUse(t.quotasOfItem(item), item.use.Negated())
	for _, number := range item.accounts {
		t.releaseAccount(number)
	}
	delete(t.items, key)
}

// quotasOfItem returns the quotas that cover at least one of an item's accounts.
func (t *meter) quotasOfItem(item *item) (all []*Quota) {
	for _, number := range item.accounts {
		all = unionOfQuotas(all, t.accounts[number].quotas)
	}
	return all
}

// ofQueues returns the quotas that cover at least one of the names.
func (t *quotaTable) ofQueues(m *Machine, names []string) (all []*Quota) {
	for _, name := range names {
		all = unionOfQuotas(all, t.ofQueue(m, name))
	}
	return all
}

// unionOfQuotas returns the quotas that are in a or b. The result may be one of the arguments.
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
