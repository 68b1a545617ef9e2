package yamlfile

import "go.yaml.in/yaml/v3"

// maxDepth limits how deeply values nest, also through aliases, because their readers are
// recursive. JSON has the same limit.
const maxDepth = 10_000

// Expander follows the aliases and merges of one file. Each document must pass CheckAliases before
// any of its nodes is expanded.
type Expander struct {
	depths map[*yaml.Node]int // of the anchors whose end has been reached
	spent  int                // in bytes
}

// CheckAliases refuses an anchor that contains itself, and values that nest too deeply. It takes a
// file's documents in order, because an alias can refer to an earlier document.
func (x *Expander) CheckAliases(document *yaml.Node) error {
	if x.depths == nil {
		x.depths = map[*yaml.Node]int{}
	}
	_, err := x.depth(document.Content[0])
	return err
}

// depth returns the number of levels below a node. An alias always comes after the start of its
// anchor, so every cycle, however many anchors it passes through, has an alias that comes before
// its anchor's end.
func (x *Expander) depth(node *yaml.Node) (int, error) {
	if node.Kind == yaml.AliasNode {
		depth, ended := x.depths[node.Alias]
		if !ended {
			return 0, ErrorAt(node, "the anchor %.100s contains itself", node.Value)
		}
		return depth, nil
	}
	depth := 0
	for _, child := range node.Content {
		below, err := x.depth(child)
		if err != nil {
			return 0, err
		}
		depth = max(depth, below+1)
	}
	if depth > maxDepth {
		return 0, ErrorAt(node, "the value is nested too deeply: at most %d levels", maxDepth)
	}
	if node.Anchor != "" {
		x.depths[node] = depth
	}
	return depth, nil
}

// Spend counts bytes that the expansion of a node reads or produces. It fails once the file's total
// exceeds MaxBytes.
func (x *Expander) Spend(node *yaml.Node, bytes int) error {
	x.spent += bytes
	if x.spent > MaxBytes {
		return ExpansionError(node)
	}
	return nil
}

// Resolve returns the node that an alias refers to, or else the node itself.
func Resolve(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}
