package peer

import "time"

// ConfirmedClockOffsets is ClockOffsets for the times that live hosts tell by Config.ConfirmedMs.
func (p *Peers) ConfirmedClockOffsets() (offsets []time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := p.cfg.Boot().Milliseconds() - p.cfg.Wall().UnixMilli()
	for _, o := range p.others {
		if o.hasConfirmed && o.alive(p.cfg.Silence) {
			offsets = append(offsets, time.Duration(o.confirmedMs+since)*time.Millisecond)
		}
	}
	return offsets
}

func (p *Peers) ownConfirmedMs() int64 {
	if p.cfg.ConfirmedMs == nil {
		return 0
	}
	return p.cfg.ConfirmedMs()
}
