package definitions

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Several files may share a tenant, so a queue that a file lacks need not have left that file. A file with the key
// owner therefore marks its queues with a label. The label's value says whether the file has created the queue, because
// a file may also name another team's queue, only to add a group.
const (
	ownerLabelPrefix = "tierq.owner."
	ownerCreated     = "created"
	ownerListed      = "listed"
)

var (
	ownerLine    = regexp.MustCompile(`(?m)^owner:.*`)
	nameVariable = regexp.MustCompile(`(?m)^[^#\n]*?\bname"?: *["']?[\w.-]*\$\{(\w+)`)
)

// variableBeyondOwner returns a variable that a name in the file has and its owner lacks, or "".
func variableBeyondOwner(raw []byte) string {
	line := string(ownerLine.Find(raw))
	if line == "" {
		return ""
	}
	for _, m := range nameVariable.FindAllSubmatch(raw, -1) {
		if !strings.Contains(line, "${"+string(m[1])) {
			return string(m[1])
		}
	}
	return ""
}

// checkOwner also refuses an owner that stays the same while a variable gives the queues other names, as for several
// stages. Each stage would take the queues of the others for its former ones.
func (f *File) checkOwner(variable string) {
	switch {
	case f.doc.Owner == nil:
	case !queue.ValidName(*f.doc.Owner):
		f.refuse("owner", "%.100q: names are 1 to %d of A-Z a-z 0-9 . _ - and begin with no dot", *f.doc.Owner,
			queue.MaxNameBytes)
	case variable != "":
		f.refuse("owner", "a name in the file has the variable %s: put it into the owner too, so that --prune "+
			"keeps the queues of its other values", variable)
	}
}

// ownerLabel returns "" for a file without an owner.
func (f *File) ownerLabel() string {
	if f.doc.Owner == nil {
		return ""
	}
	return ownerLabelPrefix + *f.doc.Owner
}

func isOwnerLabel(name string) bool { return strings.HasPrefix(name, ownerLabelPrefix) }

// labelsOf returns all labels that a queue will have, with the file's mark. have is nil for a new queue.
func (f *File) labelsOf(q *queueSpec, have *tierqv1.Queue) map[string]string {
	labels, mark := q.labels(have), f.ownerLabel()
	if mark == "" || labels[mark] != "" {
		return labels
	}
	marked := map[string]string{mark: ownerListed}
	if maps.Copy(marked, labels); have == nil {
		marked[mark] = ownerCreated
	}
	return marked
}

// otherOwners returns the owners of the other files that name a queue, which may be nil.
func (f *File) otherOwners(q *tierqv1.Queue) (owners []string) {
	for name := range q.GetLabels() {
		if isOwnerLabel(name) && name != f.ownerLabel() {
			owners = append(owners, strings.TrimPrefix(name, ownerLabelPrefix))
		}
	}
	slices.Sort(owners)
	return owners
}
