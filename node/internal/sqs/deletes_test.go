package sqs

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// DeleteMessage is an ack, and needs only the role consume.
func TestTheManualListsWhatDeletes(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/deletes.md")
	require.NoError(t, err)
	var listed, deleting []string
	for _, row := range regexp.MustCompile("(?m)^\\| SQS `(\\w+)`").FindAllStringSubmatch(string(page), -1) {
		listed = append(listed, row[1])
	}
	for name, a := range actions {
		if a.roles == admin && (strings.HasPrefix(name, "Delete") || strings.HasPrefix(name, "Purge") ||
			strings.HasPrefix(name, "Set")) {
			deleting = append(deleting, name)
		}
	}
	require.ElementsMatch(t, deleting, listed)
}
