package catalog

import "slices"

// Unborn says whether no replica of a shard was ever started.
func (p *Placement) Unborn() bool {
	return !slices.ContainsFunc(p.Replicas, func(r Replica) bool { return r.Nonce != 0 || r.Birth == BirthNonVoting })
}

// Majority says whether most of a shard's voters are sound and pass a test. The witness that a shard was placed with
// counts from the beginning, because the first log names it.
func (p *Placement) Majority(test func(Replica) bool) bool {
	voters, passed := 0, 0
	for i, r := range p.Replicas {
		first := r.Birth == BirthInitial || r.Birth == BirthWitness && i == 2 && !p.BornSingle()
		if r.State > ReplicaLost || !first && !r.Member {
			continue
		}
		if voters++; r.State != ReplicaLost && test(r) {
			passed++
		}
	}
	return passed > voters/2
}

// MostLoad returns how many replicas the fullest host has.
func (v *View) MostLoad() (most int) {
	for _, n := range v.d.load {
		most = max(most, n)
	}
	return most
}
