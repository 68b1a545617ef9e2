package reconcile

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/internal/clusterfile"
)

// Export returns the objects of one kind that an owner has or, if owner is empty, those that have
// none. The entries have the cluster's values, including any drift. The caller must have called
// RequireDeclarations.
func (c *Cluster) Export(ctx context.Context, kind clusterfile.Kind, owner string) (entries []clusterfile.Entry, err error) {
	objects, err := c.resources[kind].list(ctx, owner)
	if err != nil {
		return nil, fmt.Errorf("listing the %ss: %w", kind, err)
	}
	for _, stored := range objects {
		if stored.etag == "" {
			return nil, refusef("this token may not read the payloads of %s %s: an export requires the reader role", kind, stored.name)
		}
		if !stored.missing {
			entries = append(entries, clusterfile.Entry{Kind: kind, Name: stored.name, Definition: stored.values.decode(kind)})
		}
	}
	return entries, nil
}
