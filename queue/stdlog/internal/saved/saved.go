// Package saved records the settings of the standard logger just before capnslog replaces them.
//
// Go initializes, again and again, the first package by import path whose imports are initialized. This package sorts
// after capnslog, so it can come first only while capnslog waits for an import. capnslog's last import is log/syslog,
// which waits for net. This package waits for net too, and sorts before log/syslog. It must never import log/syslog.
package saved

import (
	"log"
	_ "net" // With only log, this package would run before the program's own packages that set the logger.
)

// The settings of the standard logger.
var (
	Flags  = log.Flags()
	Prefix = log.Prefix()
	Output = log.Writer()
)
