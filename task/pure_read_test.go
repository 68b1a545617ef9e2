package task_test

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"unsafe"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// TestReadsChangeNothing calls every method of View with random arguments on random states with tiny limits. Readers share a lock, so a
// read must leave not only the state hash unchanged, but also every cache and scratch buffer.
func TestReadsChangeNothing(t *testing.T) {
	reads := readMethods(t)
	rapid.Check(t, func(t *rapid.T) {
		g := tightGroup{newGroup(1)}
		g.replicas[0].queues = rapid.IntRange(1, 3).Draw(t, "queues")
		g.replicas[0].tighten()
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: rapid.Uint32Range(4, task.SupportedLevel).Draw(t, "level")})
		for range rapid.IntRange(0, 40).Draw(t, "entries") {
			g.entry(t)
		}
		g.apply(t, terms[0], &task.SetQueueMode{Queue: "idle"}) // an evictable queue, if there is space for it
		m := g.replicas[0].machine
		args := randomArgs{random{t, g.model}, rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))}
		hash, seed := m.Hash(), maphash.MakeSeed()
		memory := digestMemory(m, seed)
		for _, method := range reads {
			for range 8 {
				args.call(m, method)
			}
			if digestMemory(m, seed) != memory {
				t.Fatalf("%s wrote to the machine; if it needs the write lock, it is a method of Machine", method.Name)
			}
		}
		same(t, "state hash", m.Hash(), hash)
	})
}

func readMethods(t *testing.T) []reflect.Method {
	reads := slices.Collect(reflect.TypeFor[task.View]().Methods())
	if len(reads) < 70 {
		t.Fatalf("found only %d read methods", len(reads))
	}
	return reads
}

// randomArgs generates values of any type that are likely to refer to something in the state.
type randomArgs struct {
	commands random
	rand     *rand.Rand
}

func (a randomArgs) call(m *task.Machine, method reflect.Method) {
	in := []reflect.Value{reflect.ValueOf(m.View())}
	for i := 1; i < method.Type.NumIn(); i++ {
		in = append(in, reflect.New(method.Type.In(i)).Elem())
		a.fill(in[i])
	}
	if method.Type.IsVariadic() {
		method.Func.CallSlice(in)
	} else {
		method.Func.Call(in)
	}
}

func (a randomArgs) fill(v reflect.Value) {
	m := a.commands.m
	switch p := v.Addr().Interface().(type) {
	case *task.View:
		*p = task.NewMachine().View()
	case *task.Command:
		*p = a.commands.command(true)
	case **task.ImportTasks:
		*p = a.commands.importTasks().(*task.ImportTasks)
	case *task.Operation:
		if len(m.operations) > 0 {
			*p = *m.operations[a.rand.IntN(len(m.operations))]
		}
	case *task.ID:
		ids := append(m.liveIDs(), 0, task.ID(a.rand.Uint64N(uint64(m.lastID)+2)))
		*p = ids[a.rand.IntN(len(ids))]
	case *task.Time:
		*p = m.now + hour*a.rand.Int64N(3) - hour
	case *string:
		names := slices.Concat(queueNames, queueNames, scheduleNames, requestIDs, []string{"", "idle"})
		*p = names[a.rand.IntN(len(names))]
	case *func(*task.QuotaNeed):
		*p = func(*task.QuotaNeed) {}
	case *func(*task.Event) bool:
		*p = func(*task.Event) bool { return a.rand.IntN(8) > 0 }
	case *func(*task.Sight) bool:
		*p = func(s *task.Sight) bool { s.Fill(); s.FillLastError(); s.FillPayload(); s.Copy(true); return true }
	default:
		a.fillByKind(v)
	}
}

func (a randomArgs) fillByKind(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(a.rand.IntN(2) == 0)
	case v.CanInt():
		v.SetInt(1 + a.rand.Int64N(20))
	case v.CanUint():
		v.SetUint(a.rand.Uint64N(4))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		a.fill(v.Elem())
	case v.Kind() == reflect.Slice:
		for i := range a.rand.IntN(3) {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			a.fill(v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() { // most fields stay unset, so that filters match something
			if f := v.Field(i); f.CanSet() && (f.Kind() == reflect.Int || f.Kind() == reflect.Interface || a.rand.IntN(4) == 0) {
				a.fill(f)
			}
		}
	case v.Kind() == reflect.Func || v.Kind() == reflect.Interface:
		a.commands.t.Fatalf("cannot generate an argument of type %v: add a case to fill", v.Type())
	}
}

// memoryDigest hashes all memory that is reachable from a value. It adds up the hashes of the parts, so map order doesn't matter.
type memoryDigest struct {
	seed maphash.Seed
	seen map[memoryRegion]bool
	sum  uint64

	hasReferences map[reflect.Type]bool // a cache
}

type memoryRegion struct {
	start unsafe.Pointer
	size  uintptr
}

func digestMemory(root any, seed maphash.Seed) uint64 {
	d := memoryDigest{seed: seed, seen: map[memoryRegion]bool{}, hasReferences: map[reflect.Type]bool{}}
	d.follow(reflect.ValueOf(root))
	return d.sum
}

// add hashes the n items that a pointer or slice refers to. It reports whether they are new and contain further references.
func (d *memoryDigest) add(v reflect.Value, n int) bool {
	r := memoryRegion{v.UnsafePointer(), uintptr(n) * v.Type().Elem().Size()}
	if r.start == nil || d.seen[r] {
		return false
	}
	d.seen[r] = true
	d.sum += maphash.Bytes(d.seed, unsafe.Slice((*byte)(r.start), r.size))

	item := v.Type().Elem()
	references, known := d.hasReferences[item]
	if !known {
		references = hasReferences(item)
		d.hasReferences[item] = references
	}
	return references
}

func (d *memoryDigest) follow(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if d.add(v, 1) {
			d.follow(v.Elem())
		}
	case reflect.Interface:
		d.follow(v.Elem())
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Array || d.add(v, v.Cap()) {
			for i := range v.Len() {
				if item := v.Index(i); !item.IsZero() {
					d.follow(item)
				}
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			d.follow(v.Field(i))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			d.sum += maphash.String(d.seed, fmt.Sprint(key))
			if value.Kind() != reflect.Pointer {
				d.sum += maphash.String(d.seed, fmt.Sprint(value))
			}
			d.follow(value)
		}
	}
}

func hasReferences(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return hasReferences(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if hasReferences(t.Field(i).Type) {
				return true
			}
		}
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		return true
	}
	return false
}

// TestDryRunPredictsQueueEviction checks that a dry run gives the result of the import without evicting a queue.
func TestDryRunPredictsQueueEviction(t *testing.T) {
	for mode, want := range map[task.QueueMode]task.Code{task.QueueOpen: task.OK, task.QueuePaused: task.TooManyQueues} {
		d := newDirect(t)
		d.machine().TightenQueues(1)
		d.do(&task.RaiseFeatureLevel{Level: 4}, &task.SetQueueMode{Queue: "old", Mode: mode})
		c := &task.ImportTasks{Tasks: []task.ImportedTask{{ID: 7, State: task.Pending, NewTask: task.NewTask{Queue: "new"}}}}
		same(t, "dry run", d.view().CheckImport(c)[0].Code, want)
		same(t, "queues", d.view().QueueNames(), []string{"old"})
		same(t, "import", d.do(c)[0].Items[0].Code, want)
	}
}
