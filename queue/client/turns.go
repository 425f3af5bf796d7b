package client

// turns lets one message of a key go to a handler at a time, in a queue with key order. A message has its key's turn
// from its arrival until its settle is answered. Later arrivals stand in the key's line. The backlog's lock guards
// turns, and the zero value is ready.
//
// A line forms if a new home hands out a message whose handler still runs, if the next message overtakes the answer to
// an ack, and if the host sends a key batch.
type turns struct {
	taken map[orderKey]struct{}
	lines map[orderKey][]*job // never an empty line
}

// orderKey names the messages that are in order among themselves.
type orderKey struct {
	partition uint32
	key       string
}

// take gives j its key's turn, or puts j in line and reports false.
func (t *turns) take(j *job) bool {
	if !j.ordered {
		return true
	}
	if t.taken == nil {
		t.taken, t.lines = map[orderKey]struct{}{}, map[orderKey][]*job{}
	}
	if _, taken := t.taken[j.key]; taken {
		t.lines[j.key] = append(t.lines[j.key], j)
		return false
	}
	t.taken[j.key] = struct{}{}
	return true
}

// pass gives j's turn to the first message in line, and returns that message. Without a line the key is free.
func (t *turns) pass(j *job) *job {
	line := t.lines[j.key]
	switch len(line) {
	case 0:
		delete(t.taken, j.key)
		return nil
	case 1:
		delete(t.lines, j.key)
	default:
		t.lines[j.key] = line[1:]
	}
	next := line[0]
	line[0] = nil
	return next
}

// followers takes the line that needs j to be acked. A line that begins with j's own message again does not need that.
func (t *turns) followers(j *job) []*job {
	line := t.lines[j.key]
	if len(line) == 0 || line[0].Address == j.Address {
		return nil
	}
	delete(t.lines, j.key)
	return line
}

// abandon frees the key of a message that will not run, and takes the key's line.
func (t *turns) abandon(j *job) []*job {
	line := t.lines[j.key]
	delete(t.lines, j.key)
	delete(t.taken, j.key)
	return line
}

// takeLines takes each line whose first message is due.
func (t *turns) takeLines(due func(*job) bool) []*job {
	var out []*job
	for key, line := range t.lines {
		if due(line[0]) {
			out = append(out, line...)
			delete(t.lines, key)
		}
	}
	return out
}

// oldest returns the message that has stood in a line for the longest time, or nil.
func (t *turns) oldest() *job {
	var first *job
	for _, line := range t.lines {
		if first == nil || line[0].came.Before(first.came) {
			first = line[0]
		}
	}
	return first
}
