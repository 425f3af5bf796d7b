package node

import (
	"os"

	"go.uber.org/zap"
)

// warnOfOpenSecrets logs each token or key file that its group or everybody can read. The host starts anyway: a
// platform that mounts secrets may choose their mode.
func warnOfOpenSecrets(c *Config, log *zap.Logger) {
	warn := func(key, path string) {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o044 != 0 {
			log.Warn("other users can read a secret: run `chmod 600` on the file",
				zap.String("key", key), zap.String("file", path), zap.Stringer("mode", info.Mode()))
		}
	}
	if c.Auth != nil {
		warn("auth.operator_token_file", c.Auth.OperatorTokenFile)
	}
	if c.TLS != nil {
		warn("tls.key", c.TLS.Key)
	}
	if c.APITLS != nil {
		warn("api_tls.key", c.APITLS.Key)
	}
}
