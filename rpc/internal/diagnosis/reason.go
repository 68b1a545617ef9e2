package diagnosis

import (
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Reason is one reason why a task is not running. Its exported fields are those of pb.Reason.
type Reason struct {
	Code     string
	Message  string
	Until    *timestamppb.Timestamp
	Position uint64

	// cause states the reason without mentioning the task, as in "queue q is paused". It is empty if
	// the reason cannot be stated that way.
	cause string
}

// waiting returns the reason of a task that waits for a cause outside itself.
func waiting(code, format string, args ...any) *Reason {
	cause := fmt.Sprintf(format, args...)
	return &Reason{Code: code, Message: "is waiting because " + cause, cause: cause}
}

// sentence states the reason for the health of a queue or schedule, as in "Queue q is paused".
func (r *Reason) sentence() string {
	if r.cause == "" {
		return "A task " + r.Message
	}
	return capitalized(r.cause)
}

func viewReasons(reasons []*Reason) (views []*pb.Reason) {
	for _, r := range reasons {
		views = append(views, &pb.Reason{Code: r.Code, Message: r.Message, Until: r.Until, Position: r.Position})
	}
	return views
}
