package intake

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/input/fields"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

type closeOnAbort struct{ *io.PipeReader }

func (c closeOnAbort) Abort() { c.Close() }

// submit starts a request with a body of the given size. The body stays open unless complete is set.
func submit(t *testing.T, b *Budget, m proto.Message, size int, complete bool) (*Request, chan error) {
	from, to := io.Pipe()
	t.Cleanup(func() { to.Close() })
	r, done := b.NewRequest(), make(chan error, 1)
	go func() {
		if io.WriteString(to, "{}"+strings.Repeat(" ", size)); complete {
			to.Close()
		}
	}()
	go func() {
		done <- r.ReadJSON(t.Context(), Body{Reader: from, Aborter: closeOnAbort{from}, Length: -1, Limit: 8 << 20}, m, decodeInto(m))
	}()
	synctest.Wait()
	return r, done
}

func expect(t *testing.T, what string, done chan error, want error) {
	t.Helper()
	synctest.Wait()
	if len(done) == 0 {
		t.Fatalf("%s is still waiting", what)
	}
	if err := <-done; !errors.Is(err, want) {
		t.Fatalf("%s: got %v, want %v", what, err, want)
	}
}

func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(16 << 20)
		first, done := submit(t, b, &pb.EnqueueRequest{}, 500<<10, true)
		expect(t, "the first request", done, nil)
		second, waiting := submit(t, b, &pb.EnqueueRequest{}, 500<<10, true)
		_, starved := submit(t, b, &pb.EnqueueRequest{}, 500<<10, true)
		for range 30 {
			_, done = submit(t, b, &pb.EnqueueRequest{}, 500<<10, true)
		}
		expect(t, "a request beyond the queue", done, ErrOverloaded)
		if len(waiting) != 0 || b.used.Load() > 16<<20 {
			t.Fatalf("%d requests skipped the queue, and %d bytes are used", len(waiting), b.used.Load())
		}
		for m, size := range map[proto.Message]int{
			&pb.CompleteRequest{}: 500 << 10, &pb.HeartbeatRequest{}: 200 << 10, &pb.EnqueueRequest{}: 8 << 10,
		} {
			r, done := submit(t, b, m, size, true)
			expect(t, fmt.Sprintf("%T", m), done, nil)
			r.Release()
		}
		first.Release()
		expect(t, "the next in the queue", waiting, nil)
		<-time.After(admitTimeout)
		expect(t, "a request that waited too long", starved, ErrOverloaded)
		if second.Release(); b.used.Load() != 0 || b.shares[general].buffered != 0 {
			t.Errorf("%d bytes were not released", b.used.Load())
		}
	})
}

func TestSlowSenderIsEvictedOnlyUnderPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(1 << 20)
		_, slow := submit(t, b, &pb.EnqueueRequest{}, 500<<10, false)
		_, done := submit(t, b, &pb.EnqueueRequest{}, 500<<10, true)
		expect(t, "a request during the grace period", done, ErrOverloaded)
		<-time.After(time.Minute)
		_, done = submit(t, b, &pb.EnqueueRequest{}, 8<<10, true)
		if expect(t, "a request that fits", done, nil); len(slow) != 0 {
			t.Fatal("the slow sender was evicted needlessly")
		}
		_, done = submit(t, b, &pb.EnqueueRequest{}, 500<<10, true)
		expect(t, "a request that needs the memory", done, nil)
		expect(t, "the slow sender", slow, ErrSlow)
	})
}

func TestIdleRequestsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(1 << 20)
		b.shares[general].maxReceiving = 2
		_, oldest := submit(t, b, &pb.EnqueueRequest{}, 0, false)
		submit(t, b, &pb.EnqueueRequest{}, 0, false)
		_, done := submit(t, b, &pb.EnqueueRequest{}, 0, true)
		expect(t, "a complete request", done, nil)
		expect(t, "the oldest idle request", oldest, ErrSlow)
	})
}

func team(name task.Team) func() task.Team { return func() task.Team { return name } }

func TestWaitingFiltersLeaveRoomForOtherTeams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, search := NewBudget(16<<20), &pb.SearchTasksRequest{}
		admit := func(r *Request, name task.Team) chan error {
			done := make(chan error, 1)
			go func() { done <- r.AdmitFilter(t.Context(), search, team(name)) }()
			synctest.Wait()
			return done
		}
		for range 200 {
			admit(b.NewRequest(), "billing.*")
		}
		expect(t, "another search of the team that fills the queue", admit(b.NewRequest(), "billing.*"), ErrOverloaded)
		first := b.NewRequest()
		expect(t, "the other team's first search", admit(first, "mail.*"), nil)
		second := admit(b.NewRequest(), "mail.*")
		first.Release()
		expect(t, "the other team's second search", second, nil)
	})
}

func TestFiltersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(16 << 20)
		for i := range 5 {
			err := b.NewRequest().AdmitFilter(t.Context(), &pb.ListTasksRequest{Where: "true"}, team("billing.*"))
			if errors.Is(err, ErrOverloaded) != (i == 4) {
				t.Errorf("filter %d: %v", i, err)
			}
		}
		if err := b.NewRequest().AdmitFilter(t.Context(), &pb.ListTasksRequest{}, nil); err != nil {
			t.Errorf("without a filter: %v", err)
		}
	})
}

// TestEncodingsAgree checks that both encodings have the same limits, and that accepted JSON survives the buffers.
func TestEncodingsAgree(t *testing.T) {
	b := NewBudget(16 << 20)
	check := func(m proto.Message, want string) {
		t.Helper()
		wire, _ := proto.Marshal(m)
		text, _ := protojson.Marshal(m)
		count, r, got := newMeter(len(wire)), b.NewRequest(), m.ProtoReflect().New().Interface()
		defer r.Release()
		for encoding, err := range map[string]error{
			"protobuf": count.scan(b.schemas.of(m.ProtoReflect().Descriptor()), wire, 0),
			"JSON":     r.ReadJSON(t.Context(), Body{Reader: iotest.HalfReader(bytes.NewReader(text)), Length: len(text), Limit: 8 << 20}, got, decodeInto(got)),
		} {
			if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%T as %s: got %v, want %q", m, encoding, err, want)
			}
		}
		if want == "" && !proto.Equal(m, got) {
			t.Errorf("%T of %d bytes changed", m, len(text))
		}
	}
	for n, want := range map[int]string{MaxElements: "", MaxElements + 1: "too many elements"} {
		labels := map[string]string{}
		for i := range n {
			labels[strconv.Itoa(i)] = ""
		}
		check(&pb.EnqueueRequest{Tasks: slices.Repeat([]*pb.NewTask{{}}, n)}, want)
		check(&pb.EnqueueRequest{Tasks: []*pb.NewTask{{Labels: labels}}}, want)
		check(&pb.WorkRequest{Started: make([]uint64, n)}, want)
		check(&pb.ListTasksRequest{States: slices.Repeat([]pb.Task_State{300}, n)}, want)
	}
	dense := &pb.NewTask{Dependencies: slices.Repeat([]*pb.Dependency{{}}, 1000)}
	check(&pb.EnqueueRequest{Tasks: slices.Repeat([]*pb.NewTask{dense}, 300)}, "in total")
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		m := &pb.EnqueueRequest{}
		for range random.IntN(8) {
			payload := bytes.Repeat([]byte{byte(random.Uint32())}, random.IntN(1<<random.IntN(19)))
			m.Tasks = append(m.Tasks, &pb.NewTask{Payload: payload, DependsOn: make([]string, random.IntN(100))})
		}
		check(m, "")
	}
}

func TestSmallBodyAllocatesLittle(t *testing.T) {
	const body, requests = `{"queue":"mail"}`, 1000
	b := NewBudget(16 << 20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range requests {
		if got, err := readText(t, b, body, len(body)); got != body || err != nil {
			t.Fatalf("got %q, %v", got, err)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / requests; each > 2048 {
		t.Errorf("a body of %d bytes allocated %d bytes", len(body), each)
	}
}

func TestBodyWithByteOrderMark(t *testing.T) {
	b := NewBudget(16 << 20)
	for _, c := range []struct {
		name, body, want string
		err              error
	}{
		{name: "UTF-8", body: "\ufeff{}", want: "{}"},
		{name: "UTF-16", body: "\xff\xfe{\x00}\x00", want: "{}"},
		{name: "blank", body: "\xff\xfe\n\x00", err: io.EOF},
		{name: "too large as UTF-8", body: "\xff\xfe" + strings.Repeat("\x2d\x4e", textLimit/2-1), err: tooLarge(textLimit)},
	} {
		for _, length := range []int{len(c.body), -1} {
			if got, err := readText(t, b, c.body, length); got != c.want || fmt.Sprint(err) != fmt.Sprint(c.err) {
				t.Errorf("%s, length %d: got %q, %v; want %q, %v", c.name, length, got, err, c.want, c.err)
			}
		}
	}
}

const textLimit = 100

// readText returns the text that a handler gets for a body with the given declared length.
func readText(t *testing.T, b *Budget, body string, length int) (got string, err error) {
	r := b.NewRequest()
	defer r.Release()
	err = r.ReadText(t.Context(), Body{Reader: strings.NewReader(body), Length: length, Limit: textLimit}, true, func(text []byte) error {
		got = string(text)
		return nil
	})
	return got, err
}

// FuzzScan checks that the scan rejects as malformed only what protobuf rejects too.
func FuzzScan(f *testing.F) {
	value := structpb.NewNullValue()
	for range maxDepth {
		value = structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{value}})
	}
	deep, _ := proto.Marshal(&pb.EnqueueRequest{Tasks: []*pb.NewTask{{PayloadJson: value}}})
	f.Add(deep)
	f.Add(deep[:100])
	f.Add([]byte("\x0a\x03\x0a\x01q\x08\x01\x0b\x0c"))
	s := new(schemas).of((&pb.EnqueueRequest{}).ProtoReflect().Descriptor())
	f.Fuzz(func(t *testing.T, data []byte) {
		count := newMeter(len(data))
		err := count.scan(s, data, 0)
		if errors.Is(err, errMalformed) && proto.Unmarshal(data, &pb.EnqueueRequest{}) == nil {
			t.Error("a valid message was rejected")
		}
		if bytes.Equal(data, deep) && !errors.Is(err, errTooDeep) {
			t.Errorf("deep nesting: %v", err)
		}
	})
}

func decodeInto(m proto.Message) Decoder {
	return func(text []byte, limit fields.Limit) error { return fields.Reader{}.ReadLimited(text, m, limit) }
}
