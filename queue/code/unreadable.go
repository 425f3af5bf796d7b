package code

// Unreadable is the refusal of a receive whose home cannot read its replica, which may hold messages. The fleet heals
// a damaged replica, so this INTERNAL, unlike all others, names a time after which to ask again.
func Unreadable(cause error) *Error {
	return &Error{Code: Internal, Effect: EffectNone, RetryAfterMs: 1000, Cause: cause,
		Text: "the group's home cannot read its stored messages: repeat after a pause, and run `tierq doctor`"}
}

// IsUnreadable says whether e was made by Unreadable, on any host. e may be nil.
func (e *Error) IsUnreadable() bool { return e != nil && e.Code == Internal && e.RetryAfterMs > 0 }
