package catalog

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/tierq/tierq/queue/code"
)

// MarkSQS is the bit among a token's Roles that lets the token sign SQS requests. The bit gives no right, and needs
// LevelLabels. Part of the format; do not renumber.
const MarkSQS Roles = 16

const (
	accessKeyPrefix = "TQAK"
	// signingContext keeps secrets apart from everything else that the fleet's key signs.
	signingContext = "tierq sqs secret access key v1\x00"
	// signingBytes are 40 characters in base32, which a URL and a shell take without escapes.
	signingBytes = 25
)

// Rights returns the roles without MarkSQS.
func (r Roles) Rights() Roles { return r & allRoles }

// Signs says whether the token may sign SQS requests.
func (t AccessToken) Signs() bool { return t.Roles&MarkSQS != 0 }

// AccessKeyID returns the name of the token in an AWS signature, 20 capitals and digits; "" if the token cannot sign.
func (t AccessToken) AccessKeyID() string {
	if !t.Signs() {
		return ""
	}
	return fmt.Sprintf("%s%016X", accessKeyPrefix, t.ID)
}

// SecretAccessKey derives the secret with which a token signs. The token's hash goes into the secret, so a later token
// with the same id has another secret.
func (v *View) SecretAccessKey(t AccessToken) string {
	mac := hmac.New(sha256.New, v.d.macKey[:])
	mac.Write([]byte(signingContext))
	mac.Write(v.d.fleet[:])
	mac.Write(binary.BigEndian.AppendUint64(nil, t.ID))
	mac.Write(t.Hash[:])
	return base32.StdEncoding.EncodeToString(mac.Sum(nil)[:signingBytes])
}

// Signer returns the token with an access key id.
func (v *View) Signer(accessKeyID string) (AccessToken, bool) {
	id, err := strconv.ParseUint(strings.TrimPrefix(accessKeyID, accessKeyPrefix), 16, 64)
	if t := v.d.accessTokens.at(id); err == nil && t.AccessKeyID() == accessKeyID {
		return t, true
	}
	return AccessToken{}, false
}

// CheckMark returns a *code.Error if a token with these roles may not have MarkSQS, and has it.
func (r Roles) CheckMark() error {
	if refused := r.checkMark(); refused != nil {
		return code.New(refused.code, "%s", refused.detail)
	}
	return nil
}

func (r Roles) checkMark() *refusal {
	if r&MarkSQS == 0 || r&RoleOperator == 0 {
		return nil
	}
	return refuse(code.InvalidArgument, "sqs: an operator's token cannot sign, because a host's disk gives its "+
		"secret away: use the roles produce, consume or admin")
}

// knownRoles are the bits that a token may have at the catalog's level.
func (d *data) knownRoles() Roles {
	switch {
	case d.level < LevelLabels:
		return allRoles &^ RoleBackup
	case d.level < LevelKeep:
		return allRoles&^RoleBackup | MarkSQS
	}
	return allRoles | MarkSQS
}
