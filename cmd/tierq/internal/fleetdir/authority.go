package fleetdir

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"time"
)

const (
	hostLife = 365 * 24 * time.Hour
	caLife   = 10 * hostLife
	// backdate lets a machine with a late clock accept a new certificate.
	backdate = 24 * time.Hour
)

// authority is the fleet's CA.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
	// bundle is ca.pem. It begins with cert, and may have further roots.
	bundle, keyPEM []byte
}

func newAuthority(now time.Time) (*authority, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}
	ca := &authority{key: key, keyPEM: keyPEM, cert: &x509.Certificate{
		Subject: pkix.Name{CommonName: "TierQ CA " + rand.Text()[:8]},
		IsCA:    true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	return ca, ca.extend(now)
}

func loadAuthority(certFile, keyFile string) (*authority, error) {
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("read the CA: %w", err)
	}
	bundle, err := os.ReadFile(certFile)
	return &authority{cert: pair.Leaf, key: pair.PrivateKey.(crypto.Signer), bundle: bundle}, err
}

// extend signs the CA's own certificate again. Its name and key stay, so the old and the new certificate verify the
// same hosts.
func (ca *authority) extend(now time.Time) error {
	template := *ca.cert
	template.SerialNumber, template.NotBefore, template.NotAfter = nil, now.Add(-backdate), now.Add(caLife)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, ca.key.Public(), ca.key)
	if err != nil {
		return err
	}
	_, others := pem.Decode(ca.bundle)
	ca.bundle = append(certificatePEM(der), others...)
	ca.cert, err = x509.ParseCertificate(der)
	return err
}

// sign makes a certificate for both ends of a connection.
func (ca *authority) sign(template x509.Certificate, key crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	template.NotBefore, template.NotAfter = now.Add(-backdate), now.Add(hostLife)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	der, err := x509.CreateCertificate(rand.Reader, &template, ca.cert, key, ca.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// signed reports whether a root of the bundle has signed cert, however long ago.
func (ca *authority) signed(cert *x509.Certificate) bool {
	for block, rest := pem.Decode(ca.bundle); block != nil; block, rest = pem.Decode(rest) {
		root, err := x509.ParseCertificate(block.Bytes)
		if err == nil && bytes.Equal(root.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(root) == nil {
			return true
		}
	}
	return false
}

func newKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func certificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func readCertificate(path string) (*x509.Certificate, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(raw); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			return cert, nil
		}
	}
	return nil, fmt.Errorf("%s holds no certificate: copy the file back from its host", path)
}
