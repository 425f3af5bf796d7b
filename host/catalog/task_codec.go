package catalog

func (*StartTask) tag() uint8   { return tagStartTask }
func (*CancelTask) tag() uint8  { return tagCancelTask }
func (*ReportTasks) tag() uint8 { return tagReportTasks }

func (c *ReportTasks) encode(e *encoder) { encodeEach(e, c.Reports, e.taskProgress) }

func (c *StartTask) encode(e *encoder) {
	if e.task(c.Task); c.Task.Grants != "" {
		e.str(c.Task.Grants)
	}
}

func (d *decoder) startTask() *StartTask {
	c := &StartTask{Task: d.task()}
	if d.err == nil && len(d.b) > 0 {
		if c.Task.Grants = d.str(); c.Task.Grants == "" {
			d.err = errMalformed
		}
	}
	return c
}

func (c *CancelTask) encode(e *encoder) {
	e.u64(c.SourceID)
	e.u64(c.ID)
}

// The least lengths of the records.
const (
	taskProgressBytes = 8 + 8 + 1 + 8 + 8 + 4
	taskBytes         = taskProgressBytes + 4 + 4 + 8 + 8 + 4
)

func (e *encoder) taskProgress(p TaskProgress) {
	e.u64(p.SourceID)
	e.u64(p.ID)
	e.u8(uint8(p.State))
	e.u64(p.Moved)
	e.u64(p.Acked)
	e.str(p.Failure)
}

func (d *decoder) taskProgress() TaskProgress {
	p := TaskProgress{
		SourceID: d.u64(), ID: d.u64(), State: TaskState(d.u8()), Moved: d.u64(), Acked: d.u64(), Failure: d.str(),
	}
	if p.State < TaskRunning || p.State > TaskFailed {
		d.err = errMalformed
	}
	return p
}

func (e *encoder) task(t Task) {
	e.taskProgress(t.TaskProgress)
	e.str(t.Destination)
	e.u32(t.Rate)
	e.u64(t.ToMove)
	e.u64(t.StartedMs)
	encodeEach(e, t.Ends, e.u64)
}

func (d *decoder) task() Task {
	return Task{
		TaskProgress: d.taskProgress(), Destination: d.str(), Rate: d.u32(), ToMove: d.u64(), StartedMs: d.u64(),
		Ends: decodeEach(d, 8, d.u64),
	}
}

// tasksOfSource reads one record of the section of tasks, and returns it with the source's id.
func (d *decoder) tasksOfSource() (uint64, []Task) {
	tasks := decodeEach(d, taskBytes, d.task)
	if len(tasks) == 0 {
		d.err = errMalformed
		return 0, nil
	}
	return tasks[0].SourceID, tasks
}

// encodedTaskGrants is the section of the grants of active tasks, which are their sources' newest.
func (d *data) encodedTaskGrants() []byte {
	bySource := map[uint64]string{}
	for id, tasks := range d.tasks.Scan {
		if tasks[0].Grants != "" {
			bySource[id] = tasks[0].Grants
		}
	}
	return list(bySource, func(e *encoder, id uint64, grants string) { e.u64(id); e.str(grants) })
}

func (d *decoder) taskGrants(out *data) {
	unlistEach(d, 8+4, func() uint64 {
		id, grants := d.u64(), d.str()
		if tasks := out.tasks.at(id); len(tasks) > 0 && grants != "" {
			tasks[0].Grants = grants
		} else {
			d.err = errMalformed
		}
		return id
	})
}

func encodeEach[T any](e *encoder, all []T, one func(T)) {
	e.u32(uint32(len(all)))
	for _, v := range all {
		one(v)
	}
}

// decodeEach reads a list whose elements take at least size bytes each; nil if the list is empty.
func decodeEach[T any](d *decoder, size int, one func() T) (all []T) {
	for range d.count(size) {
		all = append(all, one())
	}
	return all
}
