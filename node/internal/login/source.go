package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/notation"
)

const (
	maxDocumentBytes = 1 << 20
	maxRedirects     = 5
)

// Source says where an issuer's keys are. Each fetch reads the files anew.
type Source struct {
	// Name is the claim iss. Without JWKSURL and JWKSFile, it is also the URL of discovery.
	Name              string
	JWKSURL, JWKSFile string
	// CA replaces the system's roots. The token in TokenFile goes to JWKSURL.
	CA, TokenFile string
}

// CheckURL refuses an address on whose way the keys could be replaced. The error does not repeat the address.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http":
		return errors.New("write a URL like https://login.example.com, without a user")
	case u.Scheme == "http" && !address.Loopback(net.JoinHostPort(u.Hostname(), "80")):
		return errors.New("use https, because anybody on the way could replace keys that come by http")
	}
	return nil
}

// CheckFiles reads the source's files, and calls nobody. The error begins with the key of the configuration.
func (s Source) CheckFiles() error {
	if s.JWKSFile == "" {
		_, err := s.client()
		return err
	}
	text, err := readFile(s.JWKSFile)
	var keys *keySet
	if err == nil {
		keys, err = parseKeys(text)
	}
	if err == nil {
		err = keys.unusable()
	}
	if err != nil {
		return fmt.Errorf("jwks_file: %w", err)
	}
	return nil
}

func (s Source) refreshEvery() time.Duration {
	if s.JWKSFile != "" {
		return fetchPause
	}
	return 10 * time.Minute
}

// read returns the text of the JWKS.
func (s Source) read(ctx context.Context) (string, error) {
	if s.JWKSFile != "" {
		return readFile(s.JWKSFile)
	}
	c, err := s.client()
	if err != nil {
		return "", err
	}
	defer c.CloseIdleConnections()
	if s.JWKSURL == "" {
		if s.JWKSURL, err = c.discover(ctx, s.Name); err != nil {
			return "", err
		}
	}
	return c.get(ctx, s.JWKSURL)
}

type client struct {
	*http.Client
	token string
}

func (s Source) client() (c client, err error) {
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: network.DialHTTP, ForceAttemptHTTP2: s.CA == "",
	}
	if s.CA != "" {
		pem, err := readFile(s.CA)
		if err != nil {
			return c, fmt.Errorf("ca: %w", err)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return c, fmt.Errorf("ca: %s holds no certificate: name a PEM file", s.CA)
		}
	}
	if s.TokenFile != "" {
		if c.token, err = notation.ReadToken(s.TokenFile); err != nil {
			return c, fmt.Errorf("token_file: %w", err)
		}
	}
	c.Client = &http.Client{Transport: transport, CheckRedirect: func(r *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return fmt.Errorf("more than %d redirects", maxRedirects)
		}
		r.Header.Del("Authorization")
		return checkReferral(via[0].URL.String(), r.URL.String())
	}}
	return c, nil
}

// checkReferral also keeps an issuer with TLS from sending this host to a plain port of the host's own machine.
func checkReferral(from, to string) error {
	secure := func(text string) bool { return strings.HasPrefix(strings.ToLower(text), "https:") }
	if secure(from) && !secure(to) {
		return errors.New("the issuer refers to an address without https")
	}
	return CheckURL(to)
}

// discover does not use oidc.NewProvider, which reads an answer of any size and quotes it in errors.
func (c client) discover(ctx context.Context, issuer string) (jwksURL string, _ error) {
	at := strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	text, err := c.get(ctx, at)
	if err != nil {
		return "", err
	}
	var found struct {
		Issuer string `json:"issuer"`
		JWKS   string `json:"jwks_uri"`
	}
	if json.Unmarshal([]byte(text), &found) != nil || found.Issuer != issuer {
		return "", fmt.Errorf("%s names the issuer %.200q: write that as issuer, or set jwks_url", at, found.Issuer)
	}
	if err := checkReferral(issuer, found.JWKS); err != nil {
		return "", fmt.Errorf("jwks_uri of %s: %w", at, err)
	}
	return found.JWKS, nil
}

func (c client) get(ctx context.Context, at string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("Cache-Control", "no-cache")
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%.200s answers with status %d", at, resp.StatusCode)
	}
	return readText(at, resp.Body)
}

func readFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return readText(path, f)
}

func readText(name string, r io.Reader) (text string, _ error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxDocumentBytes+1))
	if len(raw) > maxDocumentBytes {
		return "", fmt.Errorf("%.200s is larger than %s", name, notation.FormatSize(maxDocumentBytes))
	}
	if err == nil {
		text, err = notation.Text(raw)
	}
	if err != nil {
		return "", fmt.Errorf("read %.200s: %w", name, err)
	}
	return text, nil
}
