package task

// ETagOfSchedule returns the tag that a stored schedule with this view has.
func ETagOfSchedule(view *Schedule) ETag {
	put := PutSchedule{Template: view.Template, Group: view.Group}
	stored := schedule{
		spec:      view.Spec,
		policy:    view.Policy,
		template:  put.appendTemplate(nil),
		groupSize: b2i(view.Group != nil),
		declared:  view.Declared,
		paused:    view.Paused,
	}
	return stored.etag()
}
