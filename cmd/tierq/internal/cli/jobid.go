package cli

import (
	"strings"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// JobID returns the id of a message, as logs show it and `tierq job` takes it.
func JobID(queue string, partition uint32, address uint64) string {
	return tierqv1.JobID{Queue: queue, Partition: partition, Address: address}.String()
}

// ParseJobID parses a job's id or idempotency key from the command line. The word may begin with TENANT/, and with the
// "job=" of a log line. The tenant is "" if the word names none.
func ParseJobID(word string) (tenant string, id tierqv1.JobID, err error) {
	text := strings.TrimPrefix(strings.TrimSpace(word), "job=")
	if first, rest, _ := strings.Cut(text, "/"); strings.Count(rest, "/") == 2 && queue.ValidName(first) {
		tenant, text = first, rest
	}
	if id, err = tierqv1.ParseJobID(text); err != nil || !queue.ValidName(id.Queue) {
		return "", id, Usagef("%.80q is not a job id: give QUEUE/PARTITION/ADDRESS, such as mail/0/17", word)
	}
	return tenant, id, nil
}

// RefuseJobID returns a usage error that leads to `tierq job` if word is a job's id, and otherwise nil. The first
// argument says what the command expects in place of the word, such as "queue name".
func RefuseJobID(what, word string) error {
	if _, _, err := ParseJobID(word); err != nil {
		return nil
	}
	return Usagef("%s %q is a job id, and %s shows that job", what, word, advice.Command("tierq job %s", word))
}
