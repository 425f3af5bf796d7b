package queue

// CreatedStart returns the start with which a group was created, and which a repeated creation must name.
func (s *QueueStateMachine) CreatedStart(id GroupID) Start {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if g := s.groups[id]; g != nil {
		return g.created
	}
	return Start{}
}
