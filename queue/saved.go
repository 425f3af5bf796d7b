package queue

// EditSavedGroup calls edit if a saved pair is a group, and returns the value with the edited configuration. It returns
// the value of any other pair as it is. The pair must have passed VerifyPair.
func EditSavedGroup(key, value []byte, edit func(name string, c *GroupConfig)) []byte {
	var g group
	if key[0] != kindGroup || g.decode(value) != nil {
		return value
	}
	edit(g.name, &g.config)
	return g.encode(nil)
}

// EditSavedSchedule is EditSavedGroup for a schedule.
func EditSavedSchedule(key, value []byte, edit func(name string, s *ScheduleSpec)) []byte {
	var s Schedule
	if key[0] != kindSchedule || s.decode(value) != nil {
		return value
	}
	edit(string(key[1:]), &s.ScheduleSpec)
	return s.encode(nil)
}
