//go:build sim

package home

// selfCheckedEntries is the size up to which a ledger is checked after every change, which costs a walk over it.
const selfCheckedEntries = 256

// selfCheck lets the simulation verify the ledger's invariants under its faults.
func (l *Ledger) selfCheck() {
	if len(l.tracked) > selfCheckedEntries {
		return
	}
	if err := l.Check(); err != nil {
		panic("BUG: " + err.Error())
	}
}
