package extract

import "github.com/rowlock/rowlock/task"

// Machine builds the state machine, which gives access to data other than tasks, such as queues and schedules.
func (s *Source) Machine() (*task.Machine, error) { return s.view.Machine(task.SupportedLevel) }
