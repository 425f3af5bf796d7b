package admission

import "strings"

const (
	// ignoredHeader names the unknown fields of a JSON request. In a stream it covers the first message.
	ignoredHeader = "Tierq-Ignored-Fields"
	// maxIgnoredBytes keeps the header well below the 4 KiB that some proxies allow for all headers.
	maxIgnoredBytes = 1 << 10
)

// nameIgnored sets the header. The names are escaped already.
func (c *Call) nameIgnored(names []string) {
	if len(names) == 0 || c.received > 1 { // The headers of a stream may be on their way.
		return
	}
	const more = ", ..."
	list := strings.Join(names, ", ")
	if len(list) > maxIgnoredBytes {
		list = list[:max(strings.LastIndexByte(list[:maxIgnoredBytes-len(more)], ','), 0)] + more
	}
	c.writer.Header().Set(ignoredHeader, list)
}
