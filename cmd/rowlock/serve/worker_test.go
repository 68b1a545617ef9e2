package serve

import (
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestCrontabWorkerWaitsAnHourForItsJobs(t *testing.T) {
	f, flags := workerFlags{crontab: true}, pflag.NewFlagSet("", pflag.ContinueOnError)
	f.add(flags)
	if err := f.applyCrontabDefaults(flags); err != nil || f.gracePeriod != time.Hour || f.concurrency != crontabConcurrency {
		t.Errorf("got a grace period of %v and a concurrency of %d: %v", f.gracePeriod, f.concurrency, err)
	}
}
