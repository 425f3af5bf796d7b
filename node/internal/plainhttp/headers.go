package plainhttp

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// headerParameter stands for every parameter that names a header.
	headerPrefix    = "header."
	headerParameter = headerPrefix + "NAME"
	// maxHeaders is the limit of a message in tierq.v1.
	maxHeaders = 64

	maxTraceparentBytes  = 255
	maxTracestateBytes   = 1024
	maxTracestateMembers = 32
)

// headerName returns the NAME of a parameter header.NAME, or of header[NAME], which generated clients send.
func headerName(parameter string) (name string, isHeader bool) {
	if name, ok := strings.CutPrefix(parameter, "header["); ok {
		return strings.CutSuffix(name, "]")
	}
	return strings.CutPrefix(parameter, headerPrefix)
}

// headers returns a message's headers from the parameters, ordered by name.
func (q *query) headers() (out []*tierqv1.Header) {
	values := map[string][]byte{}
	for _, parameter := range slices.Sorted(maps.Keys(q.values)) {
		name, isHeader := headerName(parameter)
		switch _, twice := values[name]; {
		case !isHeader:
			continue
		case name == "":
			q.refuse("%s: the name is missing: write header.kind=mail for the header kind", headerParameter)
		case strings.HasPrefix(parameter, headerParameter+"["):
			q.refuse("%.64q: NAME stands for the header's name: write header.kind=mail or header[kind]=mail, or "+
				"generate the client again", parameter)
		case twice:
			q.refuse("header %.64q: given as header.NAME and as header[NAME]: give it once", name)
		}
		q.checkText("the NAME of "+headerParameter, name)
		values[name] = q.bytes(parameter)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if len(values[name]) > 0 {
			out = append(out, &tierqv1.Header{Name: name, Value: values[name]})
		}
	}
	if len(out) > maxHeaders {
		q.refuse("%s: %d headers: give at most %d", headerParameter, len(out), maxHeaders)
	}
	return out
}

// withTrace adds the request's W3C Trace Context to a message's headers. A library or a proxy adds that context
// unasked, so a context that is invalid or has no room is left out, and never refuses the publish.
func withTrace(headers []*tierqv1.Header, request http.Header) []*tierqv1.Header {
	add := func(name, value string) bool {
		taken := slices.ContainsFunc(headers, func(h *tierqv1.Header) bool { return h.GetName() == name })
		if taken || len(headers) >= maxHeaders {
			return false
		}
		headers = append(headers, &tierqv1.Header{Name: name, Value: []byte(value)})
		return true
	}
	parents := request.Values("Traceparent")
	if len(parents) == 1 && isTraceparent(parents[0]) && add("traceparent", parents[0]) {
		if state := strings.Join(request.Values("Tracestate"), ","); isTracestate(state) {
			add("tracestate", state)
		}
	}
	return headers
}

var (
	traceparent = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}(-[!-~]*)?$`)
	// A member is key=value. A value has no comma and no equals sign.
	tracestateMember = regexp.MustCompile(`^([a-z0-9][a-z0-9_*/@-]{0,255})=[ -+\--<>-~]{1,256}$`)
)

func isTraceparent(text string) bool {
	if len(text) > maxTraceparentBytes {
		return false
	}
	m := traceparent.FindStringSubmatch(text)
	if m == nil {
		return false
	}
	version, trace, span, more := m[1], m[2], m[3], m[4]
	// Only a later version may have more fields.
	return version != "ff" && (version != "00" || more == "") &&
		strings.Trim(trace, "0") != "" && strings.Trim(span, "0") != ""
}

func isTracestate(text string) bool {
	if len(text) > maxTracestateBytes {
		return false
	}
	var keys []string
	for member := range strings.SplitSeq(text, ",") {
		if member = strings.Trim(member, " \t"); member == "" {
			continue
		}
		m := tracestateMember.FindStringSubmatch(member)
		if m == nil || slices.Contains(keys, m[1]) {
			return false
		}
		keys = append(keys, m[1])
	}
	return len(keys) > 0 && len(keys) <= maxTracestateMembers
}
