package api

import tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

const (
	// maxLabels and maxLabelBytes bound a request's labels before the catalog, which is stricter, sees them.
	maxLabels     = 128
	maxLabelBytes = 8 << 10
	// maxListedLabelBytes keeps a list of queues within the 4 MiB that gRPC clients take by default.
	maxListedLabelBytes = 2 << 20
)

// trimLabels leaves out the labels of the queues for which one answer has no room.
func trimLabels(queues []*tierqv1.Queue) {
	room := maxListedLabelBytes
	for _, q := range queues {
		size := 0
		for key, value := range q.Labels {
			size += len(key) + len(value)
		}
		if size > room {
			q.Labels = nil
		} else {
			room -= size
		}
	}
}
