package doctor

import (
	"cmp"
	"fmt"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The kinds of tierqv1.HostWarning. They are part of the protocol; do not rename them.
const (
	WarningConfig              = "config"
	WarningCertificateExpiring = "certificate-expiring"
	WarningCertificateExpired  = "certificate-expired"
	WarningHandshake           = "handshake"
	WarningInodes              = "inodes"
	WarningIssuerNoKeys        = "issuer-no-keys"
	WarningIssuerStale         = "issuer-stale"
	WarningIssuerUnusable      = "issuer-unusable"
	WarningAuditLog            = "audit-log-stalled"
	WarningMemoryLow           = "memory-low"
)

var warningProblems = map[string]problem{
	WarningConfig:              configDoubtful,
	WarningCertificateExpiring: certificateExpiring,
	WarningCertificateExpired:  certificateExpired,
	WarningHandshake:           handshakeFails,
	WarningInodes:              inodesScarce,
	WarningIssuerNoKeys:        issuerKeysMissing,
	WarningIssuerStale:         issuerKeysStale,
	WarningIssuerUnusable:      issuerKeysUnusable,
	WarningAuditLog:            auditLogStalled,
	WarningMemoryLow:           memoryLow,
}

// Warnings takes what a host has found wrong with its own setup. Call it after Fleet, and before the checks of queues.
func (e *Examination) Warnings(host uint64, warnings []*tierqv1.HostWarning) {
	for _, w := range warnings {
		if f := e.find(cmp.Or(warningProblems[w.Kind], unknownWarning), ofHost(host)); f != nil {
			f.say("%s", w.Detail)
		}
		if w.Kind == WarningHandshake {
			e.blameHandshake(w.OtherHost, host)
		}
	}
}

// blameHandshake corrects the findings that advise to start a host or to open a firewall. A host that has answered a
// handshake runs, and can be reached.
func (e *Examination) blameHandshake(host, caller uint64) {
	if e.untrusted == nil {
		e.untrusted = map[uint64]bool{}
	}
	e.untrusted[host] = true
	remedy := problems[handshakeFails].remedy
	for i := range e.findings {
		switch f := &e.findings[i]; {
		case f.Host == host && (f.problem == hostSilent || f.problem == hostUnjoined || f.problem == hostUnheard):
			f.Detail = fmt.Sprintf("it runs, but its TLS handshake with host %d fails", caller)
			f.causeRemedy = remedy
		case f.names.cause.fault.cuts() && f.names.cause.fault.between(host, caller):
			if f.causeRemedy = remedy; f.problem == f.names.cause.fault.problem {
				f.Detail = fmt.Sprintf("the TLS handshake between hosts %d and %d fails", caller, host)
			}
		case f.problem == noCatalogLeader && len(e.alive) == 0:
			f.Detail = fmt.Sprintf("the fleet has not formed, because the TLS handshake with host %d fails", host)
			f.causeRemedy = remedy
		case bringBack[f.problem]:
			f.causeRemedy = cmp.Or(e.causeRemedy(f.problem, f.names.cause), f.causeRemedy)
		}
	}
}
