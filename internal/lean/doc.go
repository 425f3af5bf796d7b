// Package lean carries one streaming call on a connection of its own. HTTP/2 passes each message through three
// goroutines on each side; here the caller reads and writes the socket itself. Handlers and clients see an ordinary
// request and response, so all checks are the same on both paths.
//
// The client sends the call's head as an HTTP/1.1 request without a body:
//
//	POST /tierq.v1.StreamService/PublishStream HTTP/1.1
//	Connection: Upgrade
//	Upgrade: tierq-lean/1
//	Tierq-Ping-Ms: 2000
//
// After any answer but 101 the client makes the call over HTTP/2. After 101 both sides send frames. A frame has one
// byte for its kind, three bytes for the length of its payload (big endian), and the payload. Another layout gets
// another version in the Upgrade header.
//
//	kind  payload
//	1     head: the status in decimal, CRLF, and a MIME header. The server sends it once, before its data.
//	2     data: the next bytes of the request's or the response's body
//	3     end: none. The body is complete, and only pings may follow.
//	4     ping: none
//
// A ping is not answered, because it could wait behind data that the receiver does not take yet. Each side pings when
// it has been silent: the server for Tierq-Ping-Ms, and the client for the value of that header in the 101. A side
// gives the connection up only while it waits to read.
package lean
