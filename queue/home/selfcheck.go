//go:build !sim

package home

// selfCheck does nothing outside the simulation.
func (l *Ledger) selfCheck() {}
