package tracker

// TrySendToWitness reports whether the entries up to an index may go to the witness, and if so records them as sent.
// They may go once every full follower that is in sync has them on disk. One follower is not enough, because that one
// may be new and have no vote yet.
func (t *Tracker) TrySendToWitness(shard, term, index uint64) bool {
	if t.AwaitsSuccessor(shard, term, index, 0) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(shard)
	if _, may := s.countLocked(term, index, nil, t.skippedLocked(shard)); may > 0 {
		return false
	}
	s.sentToWitnessLocked(term, index)
	return true
}

// CountDurable returns how many followers are in sync and have the leader's log on disk up to the given index. term is
// the leader's term. The callback among is a filter: it gets a follower's replica id, and returns false to leave that
// follower out.
func (t *Tracker) CountDurable(shard, term, index uint64, among func(replica uint64) bool) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.shards[shard]; ok {
		for id, st := range s.replicas {
			if st.connected && st.inSync && covers(st.report, term, index) && among(id) {
				n++
			}
		}
	}
	return n
}

// SentToWitness records that the entries up to an index are sent to a witness.
func (t *Tracker) SentToWitness(shard, term, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.shardLocked(shard).sentToWitnessLocked(term, index)
}

func (s *shardProgress) sentToWitnessLocked(term, index uint64) {
	if term > s.witnessTerm {
		s.witnessTerm, s.witnessIndex = term, 0
	}
	if term == s.witnessTerm {
		s.witnessIndex = max(s.witnessIndex, index)
	}
}
