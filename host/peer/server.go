package peer

import "net/http"

// maxFrameBytes is the largest HTTP/2 frame that the peer API accepts. Go's client holds a buffer of that size for as
// long as a stream is open. With the default, each forwarded stream would cost the calling host 512 KiB.
const maxFrameBytes = 32 << 10

// ConfigureServer lets f wrap the handler of the peer port, or replace its error log. Call it before Start.
func (p *Peers) ConfigureServer(f func(*http.Server)) { f(p.server) }
