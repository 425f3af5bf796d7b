package client

// Headers gives a list of headers its look-ups: Headers(m.Headers).Get("kind"). Names match exactly, case included.
type Headers []Header

// Get returns the value of the first header with that name, or "" if there is none.
func (hs Headers) Get(name string) string {
	for _, h := range hs {
		if h.Name == name {
			return string(h.Value)
		}
	}
	return ""
}

// Values returns the values of all headers with that name in their order, or nil if there is none.
func (hs Headers) Values(name string) []string {
	var values []string
	for _, h := range hs {
		if h.Name == name {
			values = append(values, string(h.Value))
		}
	}
	return values
}

// Header returns the value of the message's first header with that name, or "" if there is none.
func (d *Delivery) Header(name string) string { return Headers(d.Headers).Get(name) }
