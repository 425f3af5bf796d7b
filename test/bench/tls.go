package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"

	"github.com/tierq/tierq/queue/certs"
)

// secure configures TLS for TierQ's hosts, and returns the roots for their clients. One self-signed certificate serves
// as the root and for every host, because the cost of TLS does not depend on who has signed.
func (s *servers) secure() (*certs.Store, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	cert, errCert := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	secret, errKey := x509.MarshalPKCS8PrivateKey(key)
	write := func(name, kind string, der []byte) error {
		return s.write(name, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	err = errors.Join(errCert, errKey, write("cert.pem", "CERTIFICATE", cert), write("key.pem", "PRIVATE KEY", secret))
	if err != nil {
		return nil, err
	}
	files := fmt.Sprintf("cert: %s, key: %s", s.path("cert.pem"), s.path("key.pem"))
	s.config += fmt.Sprintf("tls: {%s, ca: %s}\n", files, s.path("cert.pem"))
	s.apiConfig += fmt.Sprintf("api_tls: {%s}\n", files)
	return certs.Open(certs.Options{Files: certs.Files{CA: s.path("cert.pem")}})
}
