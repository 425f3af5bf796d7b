// Package browser keeps web pages away from listeners that ask for no token.
//
// A page can make a browser call a local port in two ways: across origins, or under the page's own name after that name
// was pointed at the port's address (DNS rebinding). Other clients choose their own target, so they may use any name.
//
// http.CrossOriginProtection is not enough here: it lets every GET pass, and a rebound page is same-origin.
package browser

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
)

// MaxAllowed bounds the entries of a Policy.
const MaxAllowed = 256

// The refusals of Check. They repeat nothing of the request.
var (
	ErrName   = errors.New("a browser may not call this listener under a foreign host name")
	ErrOrigin = errors.New("a browser may not call this listener from a foreign origin")
)

// Policy says which host names and origins are not foreign. IP addresses and localhost are never foreign names, because
// no page can rebind them. A Policy is safe for concurrent use.
type Policy struct {
	names, origins map[string]bool
}

// NewPolicy allows host names ("queues.example") and origins ("https://tools.example:8443"). An origin allows its host
// name too. The names in own, the host's HOST:PORT addresses, need no entry.
func NewPolicy(allowed []string, own ...string) (*Policy, error) {
	if len(allowed) > MaxAllowed {
		return nil, fmt.Errorf("%d entries: list at most %d", len(allowed), MaxAllowed)
	}
	p := &Policy{names: map[string]bool{"localhost": true}, origins: map[string]bool{}}
	for _, entry := range allowed {
		if !p.allow(strings.ToLower(entry)) {
			return nil, fmt.Errorf("%.80q: write a host name without a port, like queues.example, "+
				"or an origin without a path, like https://tools.example:8443", entry)
		}
	}
	for _, addr := range own {
		if name := nameOf(addr); name != "" {
			p.names[name] = true
		}
	}
	return p, nil
}

var (
	namePattern   = regexp.MustCompile(`^[a-z0-9_][a-z0-9_.-]{0,253}$`)
	originPattern = regexp.MustCompile(`^https?://([a-z0-9_][a-z0-9_.-]{0,253}|\[[0-9a-f:.]{2,45}\])(:[0-9]{1,5})?/?$`)
)

func (p *Policy) allow(entry string) bool {
	if namePattern.MatchString(entry) {
		p.names[nameOf(entry)] = true
		return true
	}
	u, err := url.Parse(entry)
	if err != nil || !originPattern.MatchString(entry) {
		return false
	}
	p.names[nameOf(u.Host)], p.origins[originOf(u.Scheme, u.Host)] = true, true
	return true
}

// Check returns ErrName or ErrOrigin for a request that must be refused, and nil for any other.
func (p *Policy) Check(r *http.Request) error {
	switch {
	case !fromBrowser(r):
		return nil
	case !p.knowsName(nameOf(r.Host)):
		return ErrName
	case !p.knowsOrigin(r):
		return ErrOrigin
	}
	return nil
}

// fromBrowser tells browsers from other clients.
//
// A browser sends Origin with every method but GET and HEAD, and Sec-Fetch-Site to https and loopback URLs. A rebound
// page's GET over plain http has neither, and some browsers let the page choose the User-Agent. The page cannot remove
// Accept-Language, though. Node's fetch sends that header too, but with a lone Sec-Fetch-Mode, which no page can set.
func fromBrowser(r *http.Request) bool {
	has := func(name string) bool { return len(r.Header[name]) > 0 }
	if has("Origin") || has("Sec-Fetch-Site") || browserAgent(r.UserAgent()) {
		return true
	}
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && has("Accept-Language") && !has("Sec-Fetch-Mode")
}

// browserAgent leaves out the tools that borrow the word Mozilla: PowerShell, and probes that say "compatible".
func browserAgent(agent string) bool {
	return strings.HasPrefix(agent, "Mozilla/") &&
		!strings.Contains(agent, "PowerShell/") && !strings.Contains(agent, "(compatible;")
}

func (p *Policy) knowsName(name string) bool {
	if ip, err := netip.ParseAddr(name); err == nil {
		return !ip.IsUnspecified() // 0.0.0.0 reaches loopback, and browsers send no Sec-Fetch-Site there
	}
	return p.names[name] || strings.HasSuffix(name, ".localhost")
}

func (p *Policy) knowsOrigin(r *http.Request) bool {
	page := cmp.Or(r.Header.Get("Origin"), r.Referer())
	site := r.Header.Get("Sec-Fetch-Site")
	across := site != "" && site != "same-origin" && site != "none"
	if page == "" {
		return !across
	}
	u, err := url.Parse(page)
	if err != nil || u.Host == "" {
		return false
	}
	// The listener's own origin takes the page's scheme, because a proxy may have ended TLS.
	origin := originOf(u.Scheme, u.Host)
	return p.origins[origin] || !across && origin == originOf(u.Scheme, r.Host)
}

// nameOf returns the host of HOST or HOST:PORT, in lower case and without a final dot.
func nameOf(hostPort string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: hostPort}).Hostname()), ".")
}

var defaultPorts = map[string]string{"http": ":80", "https": ":443"}

func originOf(scheme, hostPort string) string {
	return scheme + "://" + strings.TrimSuffix(strings.ToLower(hostPort), defaultPorts[scheme])
}
