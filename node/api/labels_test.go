package api

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestAListLeavesOutLabelsThatDoNotFit(t *testing.T) {
	half := Labels{"k": strings.Repeat("v", maxListedLabelBytes/2)}
	queues := []*tierqv1.Queue{{Labels: half}, {Labels: half, LabelsVersion: 2}, {Labels: Labels{"a": "b"}}}
	trimLabels(queues)
	require.Len(t, queues[0].Labels, 1)
	require.Empty(t, queues[1].Labels)
	require.EqualValues(t, 2, queues[1].LabelsVersion)
	require.Len(t, queues[2].Labels, 1)
}
