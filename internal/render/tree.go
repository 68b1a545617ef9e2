package render

import (
	"cmp"
	"fmt"
	"io"

	"github.com/jedib0t/go-pretty/v6/list"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Tree is a dependency graph of tasks.
type Tree struct {
	Nodes []Node `json:"nodes"` // parents before children
	Edges []Edge `json:"edges"`
}

// Node is a task of a tree.
type Node struct {
	ID     string `json:"id"`
	Ref    string `json:"ref,omitempty"`
	Queue  string `json:"queue"`
	Kind   string `json:"kind"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	// Retrying is set if the task or one of its steps has failed and will run again. Error summarizes
	// that failure.
	Retrying bool   `json:"retrying,omitempty" api:"-"`
	Error    string `json:"error,omitempty" api:"-"`
}

func (n *Node) complete(t *rowlockv1.Task) {
	failure := t.GetFailingStep()
	waits := t.GetState() == rowlockv1.Task_scheduled || t.GetState() == rowlockv1.Task_pending
	n.Retrying = failure != nil || (waits && t.GetRetryCount() > 0 && t.GetReason() == "")
	if errs := t.GetErrors(); n.Retrying && failure == nil && len(errs) > 0 {
		failure = errs[len(errs)-1]
	}
	n.Error = cmp.Or(failure.GetSummary(), failure.GetMessage())
}

// Edge is a dependency of Child on Parent. When is the parent's outcome on which the child runs.
type Edge struct {
	Parent string `json:"parent"`
	Child  string `json:"child"`
	When   string `json:"when"`
}

// NewTree returns the graph of the given tasks, which must list parents before their children.
func NewTree(tasks []*rowlockv1.Task) *Tree {
	t := &Tree{Nodes: all[Node](tasks), Edges: []Edge{}}
	there := map[string]bool{}
	for _, task := range tasks {
		there[task.GetId()] = true
		for _, d := range task.GetDependencies() {
			if there[d.GetTaskId()] {
				t.Edges = append(t.Edges, Edge{Parent: d.GetTaskId(), Child: task.GetId(), When: d.GetWhen().String()})
			}
		}
	}
	return t
}

// Around returns the subgraph of a task's ancestors and descendants.
func (t *Tree) Around(id string) *Tree {
	keep := map[string]bool{id: true}
	for i := len(t.Nodes) - 1; i >= 0; i-- { // find ancestors; parents precede their children
		for _, e := range t.Edges {
			if e.Child == t.Nodes[i].ID && keep[e.Child] && e.Child <= id {
				keep[e.Parent] = true
			}
		}
	}
	down := map[string]bool{id: true}
	for _, n := range t.Nodes {
		for _, e := range t.Edges {
			if e.Parent == n.ID && down[e.Parent] {
				down[e.Child] = true
			}
		}
	}
	part := &Tree{Nodes: []Node{}, Edges: []Edge{}}
	for _, n := range t.Nodes {
		if keep[n.ID] || down[n.ID] {
			part.Nodes = append(part.Nodes, n)
		}
	}
	for _, e := range t.Edges {
		if (keep[e.Parent] && keep[e.Child]) || (down[e.Parent] && down[e.Child]) {
			part.Edges = append(part.Edges, e)
		}
	}
	return part
}

// Write draws the tree and marks the task with the given ID. A task with several parents appears
// under each of them, but its children appear only under the first.
func (t *Tree) Write(w io.Writer, id string) error {
	d := drawing{children: map[string][]Edge{}, nodes: map[string]Node{}, drawn: map[string]bool{}, id: id, list: list.NewWriter()}
	d.list.SetStyle(list.StyleConnectedLight)
	isChild := map[string]bool{}
	for _, n := range t.Nodes {
		d.nodes[n.ID] = n
	}
	for _, e := range t.Edges {
		d.children[e.Parent] = append(d.children[e.Parent], e)
		isChild[e.Child] = true
	}
	for _, n := range t.Nodes {
		if !isChild[n.ID] {
			d.draw(n, "")
		}
	}
	_, err := fmt.Fprintln(w, d.list.Render())
	return err
}

type drawing struct {
	children map[string][]Edge
	nodes    map[string]Node
	drawn    map[string]bool
	id       string
	list     list.Writer
}

func (d *drawing) draw(n Node, when string) {
	text := n.ID
	if n.Ref != "" {
		text = n.Ref + " " + n.ID
	}
	state, detail := n.State, n.Reason
	if n.Retrying {
		state, detail = "retrying", n.Error
	}
	text += " " + state
	if detail != "" {
		text += " (" + detail + ")"
	}
	switch when {
	case rowlockv1.Dependency_failure.String():
		text = "if it fails: " + text
	case rowlockv1.Dependency_any.String():
		text = "when it ends: " + text
	}
	if n.ID == d.id {
		text += " <-"
	}
	if d.drawn[n.ID] && len(d.children[n.ID]) > 0 {
		d.list.AppendItem(text + " (its children are above)")
		return
	}
	d.list.AppendItem(text)
	d.drawn[n.ID] = true
	d.list.Indent()
	for _, e := range d.children[n.ID] {
		d.draw(d.nodes[e.Child], e.When)
	}
	d.list.UnIndent()
}
