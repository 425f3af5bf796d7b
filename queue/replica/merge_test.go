package replica

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

// A host hears of an Update only what merge keeps.
func TestMergeKeepsEveryField(t *testing.T) {
	var one, all queue.Applied
	for _, field := range reflect.ValueOf(&one).Elem().Fields() {
		switch field.Kind() {
		case reflect.Bool:
			field.SetBool(true)
		case reflect.Slice:
			field.Set(reflect.ValueOf([]queue.GroupID{1}))
		default:
			field.SetUint(1)
		}
	}
	merge(&all, one)
	merge(&all, queue.Applied{Index: 1, Last: 1})
	require.Equal(t, one, all)
}
