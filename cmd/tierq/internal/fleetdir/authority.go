package fleetdir

import (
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
	"slices"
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
	cert   *x509.Certificate
	key    crypto.Signer
	keyPEM []byte
	// others are the further roots of ca.pem, while the CA is being replaced.
	others []*x509.Certificate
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

// loadAuthority takes the root that belongs to the key, wherever the file has it.
func loadAuthority(certFile, keyFile string) (*authority, error) {
	roots, err := readCertificates(certFile)
	if err != nil {
		return nil, err
	}
	keyPEM, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, err
	}
	for i, root := range roots {
		if pair, err := tls.X509KeyPair(certificatePEM(root), keyPEM); err == nil {
			return &authority{root, pair.PrivateKey.(crypto.Signer), keyPEM, slices.Delete(roots, i, i+1)}, nil
		}
	}
	return nil, fmt.Errorf("%s is not the key of a CA in %s", keyFile, certFile)
}

func (ca *authority) roots() []*x509.Certificate {
	return append([]*x509.Certificate{ca.cert}, ca.others...)
}

// bundle returns ca.pem.
func (ca *authority) bundle() []byte { return certificatePEM(ca.roots()...) }

// extend signs the CA's own certificate again. Its name and key stay, so the old and the new certificate verify the
// same hosts.
func (ca *authority) extend(now time.Time) error {
	template := *ca.cert
	template.SerialNumber, template.NotBefore, template.NotAfter = nil, now.Add(-backdate), now.Add(caLife)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, ca.key.Public(), ca.key)
	if err != nil {
		return err
	}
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
	return slices.ContainsFunc(ca.roots(), func(root *x509.Certificate) bool {
		return cert.CheckSignatureFrom(root) == nil
	})
}

func newKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func certificatePEM(certs ...*x509.Certificate) (text []byte) {
	for _, c := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// readCertificates returns at least one certificate.
func readCertificates(path string) ([]*x509.Certificate, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var der []byte
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		der = append(der, block.Bytes...)
	}
	certs, err := x509.ParseCertificates(der)
	if err != nil || len(certs) == 0 {
		return nil, fmt.Errorf("%s is not a file of certificates: copy it back from a host", path)
	}
	return certs, nil
}
