package login

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"go.uber.org/zap"
)

const (
	// storedKeysLife is how long after their last fetch a restarted host uses stored keys.
	storedKeysLife = 24 * time.Hour
	// storedKeysSkew is how far the clock may have moved back since that fetch.
	storedKeysSkew = 5 * time.Minute
	// storeVersion is part of the format, which host/FORMAT.md describes.
	storeVersion = 1
)

// File keeps the issuers' last keys across a restart.
type File interface {
	// Read returns nil if there is no file.
	Read() ([]byte, error)
	// Replace is atomic. nil removes the file, and so does a failure.
	Replace(content []byte) error
}

type storeContent struct {
	Version  int
	Sets     map[string]storedSet // by Source.fingerprint
	Checksum uint32
}

type storedSet struct {
	ReadMs int64
	JWKS   json.RawMessage
}

func encodeStore(sets map[string]storedSet) []byte {
	c := storeContent{Version: storeVersion, Sets: sets}
	plain, _ := json.Marshal(c) // Each JWKS was valid JSON.
	c.Checksum = crc32.Checksum(plain, crc32.MakeTable(crc32.Castagnoli))
	out, _ := json.Marshal(c)
	return out
}

func decodeStore(content []byte) (map[string]storedSet, error) {
	var c storeContent
	switch err := json.Unmarshal(content, &c); {
	case err != nil:
		return nil, err
	case c.Version != storeVersion:
		return nil, fmt.Errorf("version %d is unknown", c.Version)
	case string(encodeStore(c.Sets)) != string(content):
		return nil, errors.New("the checksum is wrong")
	}
	return c.Sets, nil
}

// fingerprint changes with every setting that decides whose keys are trusted.
func (s Source) fingerprint() string {
	settings, _ := json.Marshal([]string{s.Name, s.JWKSURL, s.JWKSFile, s.CA, s.TokenFile})
	return fmt.Sprintf("%x", sha256.Sum256(settings))
}

// keyStore is a File with the keys of some sources. It is safe for concurrent use.
type keyStore struct {
	file File
	log  *zap.Logger

	mu      sync.Mutex
	sets    map[string]storedSet
	failing bool
}

// openKeyStore forgets the keys of all other sources, so that those do not return with an earlier configuration.
func openKeyStore(file File, sources []string, log *zap.Logger) *keyStore {
	s := &keyStore{file: file, log: log, sets: map[string]storedSet{}}
	content, err := file.Read()
	var sets map[string]storedSet
	if content != nil && err == nil {
		sets, err = decodeStore(content)
	}
	if err != nil {
		log.Warn("the issuers' stored keys cannot be read, and are dropped", zap.Error(err))
	}
	maps.Copy(s.sets, sets)
	maps.DeleteFunc(s.sets, func(source string, _ storedSet) bool { return !slices.Contains(sources, source) })
	if err != nil || len(s.sets) != len(sets) {
		s.writeLocked()
	}
	return s
}

// load returns nil if the source has no stored keys that may still be used.
func (s *keyStore) load(source string) *keySet {
	s.mu.Lock()
	defer s.mu.Unlock()
	read := time.UnixMilli(s.sets[source].ReadMs)
	keys, err := parseKeys(string(s.sets[source].JWKS))
	if age := time.Since(read); err != nil || age < -storedKeysSkew || age >= storedKeysLife {
		return nil
	}
	keys.expires = read.Add(storedKeysLife)
	return keys
}

// save stores only the usable keys, which are public.
func (s *keyStore) save(source string, keys *keySet, read time.Time) {
	jwks, err := json.Marshal(jose.JSONWebKeySet{Keys: append([]jose.JSONWebKey{}, keys.keys...)})
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.sets, source); err == nil {
		s.sets[source] = storedSet{read.UnixMilli(), jwks}
	}
	s.writeLocked()
}

func (s *keyStore) writeLocked() {
	var content []byte
	if len(s.sets) > 0 {
		content = encodeStore(s.sets)
	}
	err := s.file.Replace(content)
	if err != nil && !s.failing {
		s.log.Warn("the issuers' keys cannot be stored: a restart during an issuer's outage will refuse its JWTs",
			zap.Error(err))
	}
	s.failing = err != nil
}
