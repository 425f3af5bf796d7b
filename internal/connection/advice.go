package connection

import "strings"

// The advice that the Go client gives after a failed connection. ForFlags has the command's wording of each.
const (
	TurnTLSOn      = "set Options.TLS, or TIERQ_CA or an https:// address for NewFromEnv"
	TurnTLSOff     = "leave Options.TLS nil, and for NewFromEnv remove https:// and the TLS variables"
	NameCA         = "name the CA's file in Files.CA of Options.TLS, or in TIERQ_CA for NewFromEnv"
	NameServer     = "set ServerName of Options.TLS, or TIERQ_SERVER_NAME for NewFromEnv"
	NameClientCert = "set Files.Cert and Files.Key of Options.TLS, or TIERQ_CERT and TIERQ_CERT_KEY for NewFromEnv"
)

var forFlags = strings.NewReplacer(
	TurnTLSOn, "name the CA's file with --ca, or add --tls to trust the system's CAs",
	TurnTLSOff, "remove https://, --tls, --ca, --cert and --server-name, and their environment variables",
	NameCA, "name the CA's file with --ca",
	NameServer, "set --server-name",
	NameClientCert, "set --cert and --cert-key",
)

// ForFlags rewrites the advice in an error's text for a user of the command.
func ForFlags(text string) string { return forFlags.Replace(text) }
