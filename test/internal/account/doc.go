// Package account keeps the books of a fleet under load: every acknowledged message must be received, an acked message
// must not come again, and nothing may be invented. It has the publishers and consumers that write the books, and the
// table of accounts that a test package prints at its end.
package account
