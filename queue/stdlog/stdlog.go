// Package stdlog gives the standard logger back to the program. The Raft engine imports capnslog, whose init replaces
// the logger's flags, prefix and output, and with them the output of slog's default. Every package of ours that depends
// on capnslog imports this one for its effect; test/arch checks that.
//
// The init below runs directly after capnslog's, which is the last import that it waits for.
package stdlog

import (
	"log"
	"reflect"

	"github.com/lni/goutils/logutil/capnslog"

	"github.com/tierq/tierq/queue/stdlog/internal/saved"
)

// A setting that is no longer capnslog's was made by the program in between, and stays.
func init() {
	if w := reflect.TypeOf(log.Writer()); w != nil && w.PkgPath() == reflect.TypeFor[capnslog.LogLevel]().PkgPath() {
		log.SetOutput(saved.Output)
	}
	if log.Flags() == 0 {
		log.SetFlags(saved.Flags)
	}
	if log.Prefix() == "" {
		log.SetPrefix(saved.Prefix)
	}
}
