package doctor

import tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

// SupportedHosts is the supported size of a fleet. Every host talks to every other host, so the idle work of a fleet
// grows with the square of its size.
const SupportedHosts = 50

// size warns of a fleet above the supported size. Witnesses and listed hosts count, because they talk to all hosts too.
func (e *Examination) size(fleet subject, st *tierqv1.FleetStatusResponse) {
	hosts := len(st.Hosts) + len(st.UnjoinedHosts)
	if hosts <= SupportedHosts {
		return
	}
	if f := e.find(fleetTooLarge, fleet); f != nil {
		f.say("it has %d hosts, and %d are supported, because every host talks to every other host: use fewer and "+
			"larger hosts, or several fleets", hosts, SupportedHosts)
	}
}
