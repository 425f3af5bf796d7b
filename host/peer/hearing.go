package peer

import (
	"time"

	"github.com/tierq/tierq/host/peer/peerv1"
)

// Hearing names the hosts of which nothing has arrived at a port of one host for Config.Silence. Hosts that are down
// are among them.
type Hearing struct{ NoPulse, NoReport []uint64 }

// ownHearing is nil without Config.Pulsing, as in the report of an older version.
func (p *Peers) ownHearing() *peerv1.Hearing {
	if p.cfg.Pulsing == nil {
		return nil
	}
	out := &peerv1.Hearing{}
	for _, id := range p.cfg.Backend.Hosts() {
		if !p.cfg.Pulsing(id) {
			out.NoPulse = append(out.NoPulse, id)
		}
		if _, current := p.toldHearing(id); !current {
			out.NoReport = append(out.NoReport, id)
		}
	}
	return out
}

// toldHearing returns what a host's last report said, and whether that report is younger than Config.Silence.
func (p *Peers) toldHearing(hostID uint64) (told *peerv1.Hearing, current bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, ok := p.others[hostID]
	if !ok {
		return nil, false
	}
	return o.hearing, time.Since(o.reported) < p.cfg.Silence
}

// Hearing returns whom a host, which may be this one, does not hear. The result is empty for a host of an older
// version, and for a host whose reports do not arrive. The caller must not change the slices.
func (p *Peers) Hearing(hostID uint64) Hearing {
	told, current := p.toldHearing(hostID)
	if hostID == p.cfg.HostID {
		told = p.ownHearing()
	} else if !current {
		return Hearing{}
	}
	return Hearing{NoPulse: told.GetNoPulse(), NoReport: told.GetNoReport()}
}

// Pulses says whether a host has reported that it sends pulses in every state. Older versions do not.
func (p *Peers) Pulses(hostID uint64) bool {
	told, _ := p.toldHearing(hostID)
	return hostID == p.cfg.HostID || told != nil
}
