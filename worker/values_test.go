package worker_test

import (
	"context"
	"errors"
	"math"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

type carrier struct {
	Any  any
	Rows []map[string]any
	ID   int64
}

func (carrier) Kind() string { return "carry" }

// drawValue returns a value whose types an any preserves, and whether JSON can represent it.
func drawValue(t *rapid.T, depth int) (value any, isJSON bool) {
	kind := rapid.IntRange(0, 9).Draw(t, "kind")
	switch {
	case kind == 0:
		return rapid.String().Draw(t, "string"), true
	case kind == 1:
		return rapid.SampledFrom([]any{nil, true, false, "9007199254740993"}).Draw(t, "constant"), true
	case kind == 2:
		return rapid.Float64().Draw(t, "float"), true
	case kind == 3: // JSON writes these floats as integers, which are even
		return rapid.Float64Range(1<<53, 1e21).Draw(t, "large float"), true
	case kind == 4:
		sign := rapid.SampledFrom([]int64{1, -1}).Draw(t, "sign")
		return sign * (rapid.Int64Min(1<<53).Draw(t, "int64") | 1), true
	case kind == 5:
		return rapid.Uint64Min(1<<63).Draw(t, "uint64") | 1, true
	case kind == 6 || depth == 0:
		f := rapid.SampledFrom([]float64{0, 1, 2, 42, math.NaN(), math.Inf(1)}).Draw(t, "small float")
		return f, f <= 42
	}

	list := []any{}
	object := map[string]any{}
	isJSON = true
	for _, key := range rapid.SliceOfNDistinct(rapid.String(), 0, 3, rapid.ID).Draw(t, "keys") {
		element, ok := drawValue(t, depth-1)
		isJSON = isJSON && ok
		list = append(list, element)
		object[key] = element
	}
	if kind == 7 {
		return list, isJSON
	}
	return object, isJSON
}

// A value travels as arguments, a step's value, a checkpoint, a child's arguments and results.
func TestValuesArriveEqualOrAreRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value, isJSON := drawValue(t, 3)
		sent := carrier{Any: value, Rows: []map[string]any{{"value": value}}, ID: rapid.Int64().Draw(t, "id") | 1}
		arrived := map[string]carrier{}
		handler := func(ctx context.Context, task *worker.Task[carrier]) (err error) {
			arrived["arguments"] = task.Args
			arrived["step"], err = steps.Run(ctx, "load", func(context.Context) (carrier, error) { return sent, nil })
			if err != nil {
				return err
			}
			cursor, err := steps.Checkpoint(ctx, "cursor", sent)
			if err != nil {
				return err
			}
			arrived["checkpoint"] = cursor.Value()
			child, err := steps.Spawn[carrier](ctx, "child", sent)
			if err != nil {
				return err
			}
			if arrived["child"], err = child.Result(ctx); err != nil { // the handler replays from here
				return err
			}
			return task.SetResult(sent)
		}

		if !isJSON {
			if _, err := (client.NewTask{Args: sent}).MarshalJSON(); !errors.Is(err, client.ErrInvalid) {
				t.Fatalf("the arguments got the error %v, want ErrInvalid", err)
			}
			if result := workertest.Run(t, handler, carrier{}); result.Kind != worker.FailedForGood {
				t.Fatalf("the step's value was not refused: %+v", result)
			}
			return
		}

		echo := func(_ context.Context, task *worker.Task[carrier]) error { return task.SetResult(task.Args) }
		result := workertest.Run(t, handler, sent, workertest.Child(echo))
		var returned carrier
		if err := result.Decode(&returned); err != nil {
			t.Fatalf("%v: %+v", err, result)
		}
		arrived["result"] = returned
		for way, got := range arrived {
			if !reflect.DeepEqual(got, sent) {
				t.Fatalf("%s: got %#v, want %#v", way, got, sent)
			}
		}
	})
}

type prices map[string]any

func (prices) Kind() string { return "prices" }

func TestArgumentsOmitPythonsTypes(t *testing.T) {
	for payload, want := range map[string]prices{
		`{"tea":"9.99","$types":{"tea":[{"type":"decimal"}]}}`: {"tea": "9.99"},
		`{"tea":"$types","$types":"own"}`:                      {"tea": "$types", "$types": "own"},
	} {
		var got prices
		handler := worker.Typed(func(_ context.Context, t *worker.Task[prices]) error {
			got = t.Args
			return nil
		})
		if err := handler(t.Context(), &worker.RawTask{Payload: []byte(payload)}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v (%v), want %v", payload, got, err, want)
		}
	}
}
