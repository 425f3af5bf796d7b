package api

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// MaxGrants bounds the grants of a token, and of an issuer's rule.
const MaxGrants = 32

// Grants limit a caller to roles on some queues of its tenant. The text is sorted grants with commas between them, such
// as "consume:mail-*,produce:orders". The empty text sets no limit, and a grant that cannot be read gives nothing.
type Grants string

// ParseGrants reads grants of the form ROLE:QUEUE. A final * in QUEUE stands for any rest of a name. The error reads
// well after the name of a field.
func ParseGrants(texts []string) (Grants, error) {
	if len(texts) > MaxGrants {
		return "", fmt.Errorf("%d grants, at most %d are allowed: cover several queues with a final *",
			len(texts), MaxGrants)
	}
	list := make([]string, len(texts))
	for i, text := range texts {
		list[i] = strings.TrimSpace(text)
		if err := checkGrant(list[i]); err != nil {
			return "", fmt.Errorf("%.160q: %w", text, err)
		}
	}
	return joinGrants(list), nil
}

func checkGrant(text string) error {
	role, pattern, both := strings.Cut(text, ":")
	name, isPrefix := strings.CutSuffix(pattern, "*")
	switch {
	case !both || pattern == "":
		return errors.New("write ROLE:QUEUE, such as produce:orders or consume:mail-*")
	case grantedRole(role) == 0:
		return errors.New("the role of a grant is produce, consume or admin")
	case strings.Contains(name, "*"):
		return errors.New("only the last character may be *")
	case !queue.ValidName(name) && (!isPrefix || !queue.ValidName(name+"x")):
		return fmt.Errorf("no queue can have this name: %s", code.InvalidName.Info().Text)
	}
	return nil
}

func joinGrants(list []string) Grants {
	slices.Sort(list)
	return Grants(strings.Join(slices.Compact(list), ","))
}

// grantedRole returns a role with those that it includes; 0 if no grant can have the role.
func grantedRole(name string) Role {
	switch name {
	case "produce":
		return RoleProduce
	case "consume":
		return RoleConsume
	case "admin":
		return RoleAdmin | RoleProduce | RoleConsume
	}
	return 0
}

// List returns the grants one by one; nil if there is no limit.
func (g Grants) List() []string {
	if g == "" {
		return nil
	}
	return strings.Split(string(g), ",")
}

// Join returns the grants that g or other lists.
func (g Grants) Join(other Grants) Grants { return joinGrants(append(g.List(), other.List()...)) }

// Roles returns the roles that the grants give on any queue.
func (g Grants) Roles() (roles Role) {
	for grant := range strings.SplitSeq(string(g), ",") {
		role, _, _ := strings.Cut(grant, ":")
		roles |= grantedRole(role)
	}
	return roles
}

// Allow reports whether the grants leave any of the roles on a queue.
func (g Grants) Allow(roles Role, queueName string) bool {
	if g == "" {
		return true
	}
	for grant := range strings.SplitSeq(string(g), ",") {
		role, pattern, _ := strings.Cut(grant, ":")
		name, isPrefix := strings.CutSuffix(pattern, "*")
		if (queueName == name || isPrefix && strings.HasPrefix(queueName, name)) && grantedRole(role)&roles != 0 {
			return true
		}
	}
	return false
}

// allowAll reports whether the grants leave each of the roles on a queue.
func (g Grants) allowAll(roles Role, queueName string) bool {
	for role := RoleProduce; role <= RoleAdmin; role <<= 1 {
		if roles&role != 0 && !g.Allow(role, queueName) {
			return false
		}
	}
	return true
}

// Show reports whether the caller may know of a queue.
func (g Grants) Show(queueName string) bool { return g.Allow(RoleProduce|RoleConsume, queueName) }
