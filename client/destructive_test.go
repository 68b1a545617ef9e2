package client_test

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"iter"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

const unknownID = "0ZZZZZZZZZZZZ"

// A selectorCase is the error of a call with an unknown, an empty or a missing selector, and the error that the call should return. Go has
// no missing strings: they are empty.
type selectorCase struct{ got, want error }

// destructiveCalls makes every call that deletes, cancels or prunes. None of the cases may change anything.
func destructiveCalls(t *testing.T, c *client.Client, taskID string) map[string][]selectorCase {
	t.Helper()
	ctx, invalid, notFound := t.Context(), client.ErrInvalid, client.ErrNotFound
	byName := func(unknown string, call func(string) error) []selectorCase {
		return []selectorCase{{call(unknown), notFound}, {call(""), invalid}}
	}
	byIDs := func(call func(...string) ([]client.Change, error)) []selectorCase {
		return append(byName(unknownID, func(id string) error { return errOf(call(id)) }), selectorCase{errOf(call()), nil})
	}
	start := func(a client.Action, s client.Selection) error { return errOf(c.Operations().Start(ctx, a, s)) }
	sync := func(prune string) error { return errOf(c.Schedules().Sync(ctx, nil, client.SyncOptions{Prune: prune})) }
	yesterday := client.Backfill{From: time.Now().Add(-24 * time.Hour)}
	return map[string][]selectorCase{
		"Client.Cancel":           byIDs(func(ids ...string) ([]client.Change, error) { return c.Cancel(ctx, ids...) }),
		"Client.CancelGracefully": byIDs(func(ids ...string) ([]client.Change, error) { return c.CancelGracefully(ctx, time.Hour, ids...) }),
		"Client.CancelByKey": append(byName("unknown", func(key string) error { return errOf(c.CancelByKey(ctx, "q", key)) }),
			selectorCase{errOf(c.CancelByKey(ctx, "", "k")), invalid}),
		"Client.Delete": byIDs(func(ids ...string) ([]client.Change, error) { return c.Delete(ctx, ids...) }),
		"Client.DeleteInState": append(byIDs(func(ids ...string) ([]client.Change, error) { return c.DeleteInState(ctx, client.Pending, ids...) }),
			selectorCase{errOf(c.DeleteInState(ctx, "failed", taskID)), invalid},
			selectorCase{errOf(c.DeleteInState(ctx, "", taskID)), invalid},
			selectorCase{errOf(c.DeleteInState(ctx, client.DeadLetter, taskID)), client.ErrState}),
		"Client.EvictWorker": byName("unknown", func(name string) error { return errOf(c.EvictWorker(ctx, name)) }),
		"Batches.Cancel":     byName(unknownID, func(id string) error { return errOf(c.Batches().Cancel(ctx, id)) }),
		"Workflows.Cancel":   byName(unknownID, func(id string) error { return errOf(c.Workflows().Cancel(ctx, id)) }),
		"Operations.Abort":   byName(unknownID, func(id string) error { return errOf(c.Operations().Abort(ctx, id)) }),
		"Queues.Purge":       byName("unknown", func(name string) error { return errOf(c.Queues().Purge(ctx, name)) }),
		"Queues.Delete":      byName("unknown", func(name string) error { return c.Queues().Delete(ctx, name) }),
		"Quotas.Delete":      byName("unknown.*", func(pattern string) error { return c.Quotas().Delete(ctx, pattern) }),
		"Schedules.Delete":   byName("unknown", func(name string) error { return c.Schedules().Delete(ctx, name) }),
		"Schedules.Backfill": append(byName("unknown", func(name string) error { return errOf(c.Schedules().Backfill(ctx, name, yesterday)) }),
			selectorCase{errOf(c.Schedules().Backfill(ctx, "shop-a", client.Backfill{})), invalid}),
		"Schedules.Sync": {{sync("unknown-"), nil}, {sync(""), nil}},
		"Operations.Start": { // TestDestructiveCalls ends with an empty selection
			{start(client.DeleteAction, client.Selection{Queue: "unknown"}), notFound},
			{start(client.DeleteAction, client.Selection{Queue: "q", States: []client.State{"failed"}}), invalid},
			{start(client.DeleteAction, client.Selection{Queue: "q", States: []client.State{""}}), invalid},
			{start(client.DeleteAction, client.Selection{}), invalid},
			{start(client.CancelAction, client.Selection{Kind: "k"}), invalid},
			{start(client.DeleteAction, client.Selection{Queue: "q", AllQueues: true}), invalid},
			{errOf(c.Operations().Count(ctx, client.DeleteAction, client.Selection{})), invalid},
			{start("purge", client.Selection{Queue: "q"}), invalid},
			{start("", client.Selection{Queue: "q"}), invalid},
		},
	}
}

func errOf[T any](_ T, err error) error { return err }

// destructiveMethods returns the package's exported methods whose name or code deletes, cancels or prunes.
func destructiveMethods(t *testing.T) (names []string) {
	t.Helper()
	verb := regexp.MustCompile(`^(Cancel([A-Z]|$)|Delete|Purge|[Pp]rune|Remove|Revoke|Evict|Abort|Backfill|StartOperation)`)
	files, _ := filepath.Glob("*.go")
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Recv == nil || !f.Name.IsExported() {
				continue
			}
			owner, found := "", verb.MatchString(f.Name.Name)
			for node := range ast.Preorder(f) {
				switch n := node.(type) {
				case *ast.Ident:
					if n.Pos() >= f.Recv.List[0].Type.Pos() {
						owner = cmp.Or(owner, n.Name)
					}
				case *ast.SelectorExpr:
					from, _ := n.X.(*ast.Ident)
					isLibrary := from != nil && slices.Contains([]string{"slices", "maps", "os", "context"}, from.Name)
					found = found || !isLibrary && verb.MatchString(n.Sel.Name)
				}
			}
			if found && token.IsExported(owner) {
				names = append(names, owner+"."+f.Name.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

func describeAll[T any](t *testing.T, items iter.Seq2[T, error], describe func(T) string) (text string) {
	t.Helper()
	for item, err := range items {
		if err != nil {
			t.Fatal(err)
		}
		text += describe(item) + "\n"
	}
	return text
}

func TestDestructiveCalls(t *testing.T) {
	t.Parallel()
	var own clienttest.Shared // the test deletes in all queues
	t.Cleanup(func() { _ = own.Stop() })
	c, err := own.Connect(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := t.Context()
	batch, err := c.Batches().Create(ctx, client.NewBatch{})
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := c.Enqueue(ctx, Report{}, client.Queue("q"), client.InBatch(batch.ID))
	if err := cmp.Or(err,
		errOf(c.Enqueue(ctx, Report{}, client.Unique("k"))),
		errOf(c.Enqueue(ctx, Report{}, client.Queue("other"))),
		errOf(c.Schedules().Put(ctx, "shop-a", "@yearly", Report{}, client.StartPaused())),
	); err != nil {
		t.Fatal(err)
	}
	tasks := func() string {
		return describeAll(t, c.List(ctx, client.Query{}), func(x *client.TaskInfo) string { return fmt.Sprint(x.ID, x.State) })
	}
	everything := func() string {
		return tasks() + describeAll(t, c.Schedules().List(ctx, ""), func(x *client.ScheduleInfo) string { return x.Name }) +
			describeAll(t, c.Queues().List(ctx), func(x *client.QueueInfo) string { return x.Name })
	}

	before := everything()
	calls := destructiveCalls(t, c, receipt.ID)
	if got, want := slices.Sorted(maps.Keys(calls)), destructiveMethods(t); !slices.Equal(got, want) {
		t.Errorf("there are cases for %v, want them for %v", got, want)
	}
	for name, cases := range calls {
		for i, x := range cases {
			if !errors.Is(x.got, x.want) {
				t.Errorf("%s, case %d: got %v, want %v", name, i, x.got, x.want)
			}
		}
	}
	if after := everything(); after != before {
		t.Errorf("got\n%swant\n%s", after, before)
	}

	if _, err := c.DeleteInState(ctx, client.Pending, receipt.ID); err != nil {
		t.Fatal(err)
	}
	op, err := c.Operations().Start(ctx, client.DeleteAction, client.Selection{AllQueues: true})
	if err == nil {
		op, err = c.Operations().Wait(ctx, op.ID, nil)
	}
	if err != nil || op.Changed != 2 || tasks() != "" || !op.Selection.AllQueues {
		t.Errorf("got %+v and error %v, want AllQueues to cover all queues", op, err)
	}
}
