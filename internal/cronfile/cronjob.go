package cronfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/internal/base/names"
	"github.com/rowlock/rowlock/task/cron"
)

// Container is the payload of a task from a CronJob.
type Container struct {
	Image      string            `json:"image,omitempty"`
	Command    []string          `json:"command,omitempty"`
	Args       []string          `json:"args,omitempty"`
	Env        map[string]string `json:"env,omitempty"`
	WorkingDir string            `json:"working_dir,omitempty"`
}

// object is any Kubernetes object or list.
type object struct {
	Kind     string
	Metadata struct{ Name, Namespace string }
	Spec     yaml.Node
	Items    []object
}

// The parts of a CronJob's spec. Other collects the fields that are not converted.
type (
	cronJobSpec struct {
		Schedule                string
		TimeZone                string `yaml:"timeZone"`
		ConcurrencyPolicy       string `yaml:"concurrencyPolicy"`
		StartingDeadlineSeconds *int64 `yaml:"startingDeadlineSeconds"`
		Suspend                 bool
		JobTemplate             struct{ Spec jobSpec } `yaml:"jobTemplate"`
		Other                   map[string]any         `yaml:",inline"`
	}
	jobSpec struct {
		BackoffLimit          *int64 `yaml:"backoffLimit"`
		ActiveDeadlineSeconds int64  `yaml:"activeDeadlineSeconds"`
		Template              struct{ Spec podSpec }
		Other                 map[string]any `yaml:",inline"`
	}
	podSpec struct {
		Containers []containerSpec
		Other      map[string]any `yaml:",inline"`
	}
	containerSpec struct {
		Name, Image   string
		Command, Args []string
		WorkingDir    string `yaml:"workingDir"`
		Env           []struct {
			Name, Value string
			ValueFrom   any `yaml:"valueFrom"`
		}
		Other map[string]any `yaml:",inline"`
	}
)

const (
	// defaultBackoffLimit is the number of times that Kubernetes retries a Job by default.
	defaultBackoffLimit = 6
	// maxAttempts is the server's limit.
	maxAttempts = 10_000
)

var (
	// irrelevant lists fields that the API server fills in and that do not change what a job does.
	irrelevant = []string{
		"restartPolicy", "dnsPolicy", "schedulerName", "terminationGracePeriodSeconds", "terminationMessagePath", "terminationMessagePolicy",
		"imagePullPolicy",
	}
	zonePrefix = regexp.MustCompile(`^(?:CRON_)?TZ=(\S+)\s+(.*)$`)
)

func (c *Converter) addManifests(file string, text []byte) error {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var o object
		err := decoder.Decode(&o)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = c.addObject(file, &o)
		}
		if err == nil {
			continue
		}
		advice := ""
		if bytes.Contains(text, []byte("{{")) {
			advice = "; if this is a Helm template, convert the output of 'helm template'"
		}
		return fmt.Errorf("%s%s", strings.Join(strings.Fields(err.Error()), " "), advice)
	}
}

func (c *Converter) addObject(file string, o *object) error {
	switch {
	case strings.HasSuffix(o.Kind, "List"):
		for i := range o.Items {
			o.Items[i].Kind = cmp.Or(o.Items[i].Kind, strings.TrimSuffix(o.Kind, "List")) // the API omits it in a CronJobList
			if err := c.addObject(file, &o.Items[i]); err != nil {
				return err
			}
		}
	case o.Kind == "CronJob":
		if err := c.addCronJob(o); err != nil {
			return fmt.Errorf("CronJob %q: %w", o.Metadata.Name, err)
		}
	case o.Kind != "":
		c.note("%s: skipped the objects of kind %s", file, o.Kind)
	case !o.Spec.IsZero():
		return fmt.Errorf("line %d: the object has no kind", o.Spec.Line)
	}
	return nil
}

func (c *Converter) addCronJob(o *object) error {
	var spec cronJobSpec
	if err := o.Spec.Decode(&spec); err != nil {
		return err
	}
	where := "CronJob " + o.Metadata.Name
	job := &spec.JobTemplate.Spec
	s := Schedule{
		Name: o.Metadata.Name, Spec: Spec{Expression: strings.TrimSpace(spec.Schedule), TimeZone: spec.TimeZone},
		Task:      Task{Kind: o.Metadata.Name, MaxAttempts: defaultBackoffLimit + 1, TimeoutSeconds: job.ActiveDeadlineSeconds},
		Paused:    spec.Suspend,
		qualifier: o.Metadata.Namespace,
	}
	switch {
	case !names.Valid(s.Name, 63) || strings.Contains(s.Name, "_"):
		return errors.New("metadata.name is missing or invalid")
	case s.Spec.Expression == "":
		return errors.New("spec.schedule is missing")
	case overlaps[spec.ConcurrencyPolicy] == "":
		return fmt.Errorf("spec.concurrencyPolicy %q: want Allow, Forbid or Replace", spec.ConcurrencyPolicy)
	}
	if match := zonePrefix.FindStringSubmatch(s.Spec.Expression); match != nil {
		s.Spec = Spec{Expression: match[2], TimeZone: match[1]}
	}
	s.Misfire, s.Overlap = spec.policies(s.Spec.Expression)
	if job.BackoffLimit != nil {
		s.Task.MaxAttempts = min(max(*job.BackoffLimit, 0), maxAttempts-1) + 1
	}
	if s.Task.TimeoutSeconds > 0 && s.Task.MaxAttempts > 1 {
		c.note("%s: activeDeadlineSeconds now limits each attempt, not all attempts together", where)
	}
	payload, dropped := convertPod(&job.Template.Spec)
	s.Task.Payload = payload
	dropped = slices.Concat(droppedFields(spec.Other), droppedFields(job.Other), dropped)
	if len(dropped) > 0 {
		c.note("%s: not converted: %s", where, strings.Join(dropped, ", "))
	}
	c.note("Rowlock starts no pods: run a worker for queue %s that handles each task's kind, which is the CronJob's name", c.Queue)
	return c.add(where, cron.Kubernetes, s)
}

// convertPod converts the pod's first container, and returns the names of the settings that it
// could not convert.
func convertPod(pod *podSpec) (out Container, dropped []string) {
	dropped = droppedFields(pod.Other)
	if len(pod.Containers) == 0 {
		return out, dropped
	}
	first := &pod.Containers[0]
	out = Container{Image: first.Image, Command: first.Command, Args: first.Args, WorkingDir: first.WorkingDir, Env: map[string]string{}}
	dropped = append(dropped, droppedFields(first.Other)...)
	for _, v := range first.Env {
		if v.ValueFrom != nil {
			dropped = append(dropped, "variable "+v.Name)
		} else {
			out.Env[v.Name] = v.Value
		}
	}
	for _, other := range pod.Containers[1:] {
		dropped = append(dropped, "container "+other.Name)
	}
	return out, dropped
}

// droppedFields returns the sorted names of the non-empty fields that are not in irrelevant.
func droppedFields(other map[string]any) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(other)), func(name string) bool {
		fields, isMap := other[name].(map[string]any)
		return slices.Contains(irrelevant, name) || other[name] == nil || (isMap && len(fields) == 0)
	})
}
