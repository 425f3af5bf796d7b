package peer

import "net/http"

// ConfigureServer lets f wrap the handler of the peer port, or replace its error log. Call it before Start.
func (p *Peers) ConfigureServer(f func(*http.Server)) { f(p.server) }
