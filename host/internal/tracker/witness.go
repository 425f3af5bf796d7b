package tracker

// TrySendToWitness says whether a witness may be sent entries up to an index, and takes it that it is, if so: every other full
// replica that is in sync has them on its disk. (One of them may be new and have no vote yet: it is not enough.)
func (t *Tracker) TrySendToWitness(shard, term, index uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.shardLocked(shard)
	if _, may := s.countLocked(term, index, nil, t.skippedLocked(shard)); may > 0 {
		return false
	}
	s.sentToWitnessLocked(term, index)
	return true
}

// CountDurable counts those of some full replicas that are in sync and have an index on disk.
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

// SentToWitness takes it that a witness is sent entries up to an index.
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
