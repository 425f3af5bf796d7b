package tierqv1

import (
	"bytes"
	"slices"
)

// maxHoldsNamed bounds ActOnMessagesResponse.Holds.
const maxHoldsNamed = 100

// AddHolds adds the holds whose keys the answer does not name yet, as far as it has room.
func (x *ActOnMessagesResponse) AddHolds(holds ...*Hold) {
	for _, h := range holds {
		sameKey := func(named *Hold) bool { return bytes.Equal(named.Key, h.Key) }
		if len(x.Holds) < maxHoldsNamed && !slices.ContainsFunc(x.Holds, sameKey) {
			x.Holds = append(x.Holds, h)
		}
	}
}
