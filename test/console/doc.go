// Package console drives the console in Chromium against real hosts. The tests skip if PATH has no Chromium.
package console
