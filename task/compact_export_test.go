package task

import (
	"fmt"
	"math/rand/v2"
	"reflect"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/memory"
)

// MoveTasks moves every task, as Compact does with those in sparse memory.
func (m *Machine) MoveTasks() {
	m.index.After(0, func(slot slot) bool {
		slot = m.moveRecord(slot)
		rec := m.tasks.At(slot)
		if rec.extra != 0 {
			rec.extra = m.tasks.extras.Move(rec.extra)
		}
		m.timers.relocate(slot, rec)

		for _, item := range []*memory.Ref{&rec.payload, &rec.cold} {
			if old := *item; old != 0 {
				*item = m.arena.Put(m.arena.Get(old, old.Size()))
				clear(m.arena.Get(old, old.Size()))
				m.arena.Release(old)
			}
		}
		return true
	})
}

// UnshrunkMaps returns the paths of the maps in the machine's fields that compaction does not visit.
func (m *Machine) UnshrunkMaps() (paths []string) {
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				walk(path+"."+v.Type().Field(i).Name, v.Field(i))
			}
		case reflect.Map:
			if !m.shrinks(reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface()) {
				paths = append(paths, path)
			}
		}
	}
	walk("Machine", reflect.ValueOf(m).Elem())
	return paths
}

// shrinks reports whether compaction replaces the map at an address, once it has been large.
func (m *Machine) shrinks(address any) bool {
	variable := reflect.ValueOf(address).Elem()
	large := reflect.MakeMap(variable.Type())
	random := rand.New(rand.NewPCG(1, 2))
	for range 4 * container.MinShrunk {
		key := reflect.New(variable.Type().Key()).Elem()
		randomize(key, random)
		value := reflect.New(variable.Type().Elem()).Elem()
		randomize(value, random)
		large.SetMapIndex(key, value)
	}

	var s container.Shrinker
	variable.Set(large)
	s.Observe(m.shrinkTables)
	large.Clear()
	for rounds := 0; rounds < 2; {
		rounds += b2i(s.Step(m.shrinkTables))
	}
	return variable.UnsafePointer() != large.UnsafePointer()
}

// randomize makes a key distinct, and a pointer usable.
func randomize(v reflect.Value, random *rand.Rand) {
	v = reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem() // its field may be unexported
	switch {
	case v.CanUint():
		v.SetUint(random.Uint64())
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint(random.Uint64()))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Array:
		for i := range v.Len() {
			randomize(v.Index(i), random)
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			randomize(v.Field(i), random)
		}
	}
}

// ArenaWaste returns the bytes of the arena that compaction can free.
func (m *Machine) ArenaWaste() int { return m.arena.Usage().Waste }

// TightenLostSessions limits the number of lost sessions that are kept.
func (m *Machine) TightenLostSessions(most int) { m.bounds.lostSessions = most }
