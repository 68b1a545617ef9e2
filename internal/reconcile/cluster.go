package reconcile

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Cluster reads and writes the objects that files declare.
type Cluster struct {
	client    *client.Client
	resources map[clusterfile.Kind]resource
}

// New returns the cluster to which c is connected.
func New(c *client.Client) *Cluster {
	conn := c.Conn()
	return &Cluster{client: c, resources: map[clusterfile.Kind]resource{
		clusterfile.KindQuota:    quotas{rowlockv1.NewQuotaServiceClient(conn)},
		clusterfile.KindQueue:    queues{rowlockv1.NewQueueServiceClient(conn)},
		clusterfile.KindAlert:    alerts{rowlockv1.NewAlertServiceClient(conn)},
		clusterfile.KindSchedule: schedules{rowlockv1.NewScheduleServiceClient(conn)},
	}}
}

// A resource is the API of one kind of object.
type resource interface {
	// list returns the objects of an owner or, if owner is empty, those that have none.
	list(ctx context.Context, owner string) ([]*object, error)
	// get returns an object, or an error that matches client.ErrNotFound.
	get(ctx context.Context, name string) (*object, error)
	// valuesOf returns the fields of an entry as it is written. stored is never nil.
	valuesOf(entry *clusterfile.Entry, stored *object) values
	// put stores an object, or validates it in a dry run, and returns the result.
	put(ctx context.Context, w write) (*object, error)
	// prune removes an object from its owner, if it is still as it was read.
	prune(ctx context.Context, stored *object) error
}

// object is a queue, schedule, alert or quota, as it is stored or as a dry run would store it.
type object struct {
	name     string
	values   values
	etag     string // empty below protocol.LevelETags, and if the caller may not read the payloads
	declared *rowlockv1.Declaration
	missing  bool // it does not exist, or is a queue without settings

	// controls are the parts of a queue's state that a file only reports, such as a pause.
	controls []Difference

	// The remaining fields are those of a schedule.
	description string
	warnings    []string // of a put
	skipped     bool     // a put did not create it, because its ticks are all in the past
}

// write is a request to store an object.
type write struct {
	entry  *clusterfile.Entry
	stored *object
	values values // all fields that the object shall have
	// changed names the fields to send, for the kinds whose API changes single fields.
	changed []string

	// A dry run has no condition and no declaration.
	dryRun   bool
	etag     string
	declared *rowlockv1.Declaration
}

// RequireDeclarations returns an error unless the cluster is known to support what Plan and Export
// send. An older server would ignore the conditions, and execute a dry run.
func (c *Cluster) RequireDeclarations(ctx context.Context) error {
	if err := c.client.RequireFeatureLevel(ctx, protocol.LevelETags, "a cluster file"); err != nil {
		return err
	}
	// The client assumes the best if it may not ask for the level. That is not good enough here.
	if _, err := rowlockv1.NewClusterServiceClient(c.client.Conn()).GetStatus(ctx, &rowlockv1.GetStatusRequest{}); err != nil {
		return fmt.Errorf("checking the cluster's feature level: %w", err)
	}
	return nil
}

// get returns an object, which may be missing.
func (c *Cluster) get(ctx context.Context, kind clusterfile.Kind, name string) (*object, error) {
	stored, err := c.resources[kind].get(ctx, name)
	if errors.Is(err, client.ErrNotFound) {
		return &object{name: name, missing: true}, nil
	}
	return stored, err
}

// encrypts reports whether the client encodes the payloads that it sends.
func (c *Cluster) encrypts() bool {
	keys, isKeyring := c.client.Codec().(*keyring.Keyring)
	return !isKeyring || !keys.IsEmpty()
}

// pageSize is the largest page that the API returns.
const pageSize = 1000

// allPages returns the items of a list. fetch returns a page and the cursor of the next one.
func allPages[T any](fetch func(cursor string) ([]T, string, error)) (all []T, err error) {
	for cursor := ""; ; {
		var page []T
		if page, cursor, err = fetch(cursor); err != nil {
			return nil, err
		}
		all = append(all, page...)
		if cursor == "" {
			return all, nil
		}
	}
}

// declarable is an object in a response.
type declarable interface {
	GetDeclared() *rowlockv1.Declaration
}

// ownedBy converts the messages that have an owner, which may be empty.
func ownedBy[T declarable](owner string, messages []T, convert func(T) *object) (owned []*object) {
	for _, message := range messages {
		if message.GetDeclared().GetOwner() == owner {
			owned = append(owned, convert(message))
		}
	}
	return owned
}

// refusef returns an error that matches client.ErrState, as the servers' refusals do.
func refusef(format string, args ...any) error {
	return &client.Error{Code: codes.FailedPrecondition, Message: fmt.Sprintf(format, args...)}
}
