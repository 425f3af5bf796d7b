package fleetdir

import (
	"errors"
	"io/fs"
	"os"
	"time"
)

// CAStep is one of the three steps that replace the CA of a running fleet. Each must be deployed before the next.
type CAStep string

const (
	// AddCA makes a new CA, and lets everybody trust both.
	AddCA CAStep = "add"
	// SwitchCA signs the hosts' certificates with the new CA.
	SwitchCA CAStep = "switch"
	// DropCA ends the trust in the old CA.
	DropCA CAStep = "drop"
)

// Renew gives each host a new certificate for its key and names, after a step of replacing the CA unless step is "". If
// the CA would expire before these certificates or the next ones, Renew extends it too, with the same key, and reports
// that. An interrupted call can be repeated.
func (d Dir) Renew(sans []string, step CAStep, now time.Time) (hosts []Host, extendedCA bool, err error) {
	if err := checkSANs(sans); err != nil {
		return nil, false, err
	}
	ca, hosts, err := d.open()
	if err == nil && step != "" {
		ca, err = d.replaceCA(ca, step, now)
	}
	if err != nil {
		return nil, false, err
	}
	if extendedCA = ca.cert.NotAfter.Before(now.Add(2 * hostLife)); extendedCA {
		if err := ca.extend(now); err != nil {
			return nil, false, err
		}
	}
	for i := range hosts {
		h := &hosts[i]
		cert, err := h.issue(ca, h.cert.PublicKey, append(h.sans, sans...), now)
		if err != nil {
			return nil, false, err
		}
		folder := Dir(d.Path("hosts", h.Folder))
		err = errors.Join(replace(folder.Path("ca.pem"), ca.bundle()), replace(folder.Path("host.pem"), cert))
		if err != nil {
			return nil, false, err
		}
	}
	for _, folder := range []string{"client", "operator"} {
		if err := replace(d.Path(folder, "ca.pem"), ca.bundle()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, false, err
		}
	}
	return hosts, extendedCA, nil
}

// replaceCA returns the CA after a step. The new CA's key waits in next-ca.key from the first step to the second.
func (d Dir) replaceCA(ca *authority, step CAStep, now time.Time) (*authority, error) {
	certFile, nextKey := d.Path("operator", "ca.pem"), d.Path("operator", "next-ca.key")
	_, err := os.Stat(nextKey)
	added := err == nil
	switch {
	case step == AddCA && !added:
		next, err := newAuthority(now)
		if err != nil {
			return nil, err
		}
		ca.others = append(ca.others, next.cert)
		if err := replace(certFile, ca.bundle()); err != nil {
			return nil, err
		}
		return ca, file{next.keyPEM, secret}.write(nextKey)
	case step == SwitchCA && added:
		next, err := loadAuthority(certFile, nextKey)
		if err != nil {
			return nil, err
		}
		return next, os.Rename(nextKey, d.Path("operator", "ca.key"))
	case step == DropCA && !added:
		ca.others = nil
		return ca, nil
	case step == AddCA, step == SwitchCA && len(ca.others) > 0: // The step is repeated.
		return ca, nil
	}
	return nil, refusef("--new-ca %.20q: the steps are add, switch and drop, in this order", step)
}
