package catalog

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Roles are what the bearer of a token may do; a set of bits. Part of the format; do not renumber.
type Roles uint8

const (
	// RoleProduce publishes, and looks up what it published.
	RoleProduce Roles = 1
	// RoleConsume receives and settles, and reads a tenant's queues and groups.
	RoleConsume Roles = 2
	// RoleAdmin does everything inside a tenant.
	RoleAdmin Roles = 4
	// RoleOperator does everything, also to the fleet: its hosts, tenants, tokens, backups.
	RoleOperator Roles = 8
	// RoleBackup saves the queues of all tenants, and records the backup. It needs LevelKeep, so no host that would
	// ignore the bit ever reads it.
	RoleBackup Roles = 32

	allRoles = RoleProduce | RoleConsume | RoleAdmin | RoleOperator | RoleBackup
)

// roleNames names the roleBits.
var (
	roleNames = [...]string{"produce", "consume", "admin", "operator", "backup"}
	roleBits  = [len(roleNames)]Roles{RoleProduce, RoleConsume, RoleAdmin, RoleOperator, RoleBackup}
)

// Names returns the names of the roles in r.
func (r Roles) Names() []string {
	var out []string
	for i, name := range roleNames {
		if r&roleBits[i] != 0 {
			out = append(out, name)
		}
	}
	return out
}

// ParseRoles reads names of roles; none is an error.
func ParseRoles(names []string) (Roles, error) {
	var r Roles
	for _, name := range names {
		i := slices.Index(roleNames[:], strings.TrimSpace(name))
		if i < 0 {
			return 0, fmt.Errorf("role %q: it is one of %s", clip(name), strings.Join(roleNames[:], ", "))
		}
		r |= roleBits[i]
	}
	if r == 0 {
		return 0, fmt.Errorf("a token needs a role: one of %s", strings.Join(roleNames[:], ", "))
	}
	return r, nil
}

// Bounds of the records below; part of the catalog's behaviour.
const (
	MaxTenants      = 1024
	MaxAccessTokens = 8192
)

// Tenant is one owner of queues. DefaultTenant exists without a record.
type Tenant struct {
	ID   uint64
	Name string
	// MaxQueues bounds the tenant's queues; 0: no bound.
	MaxQueues uint32
	// PublishRate bounds the messages that the tenant publishes through one host in a second; 0: no bound.
	PublishRate uint32
	// MaxBytes bounds what the tenant's queues store, as the hosts see to it (the catalog does not know); 0: no bound.
	MaxBytes uint64
	Version  uint64 // +1 per change
	Limits   Limits
}

// AccessToken lets its bearer act for a tenant in some roles. The secret itself is not kept: Hash is SHA-256 of its 32 random bytes.
type AccessToken struct {
	ID     uint64
	Hash   [sha256.Size]byte
	Tenant string
	Roles  Roles
	Name   string // what it is for, to its owner
	// Grants limit Roles to some queues; "": no limit. The catalog keeps the text, and the API reads it.
	Grants string
	// ExpiresMs is the Unix time from which the token is refused; 0: never.
	ExpiresMs uint64
}

// PutTenant makes a tenant, or changes its quotas. Tenant.Version is the version that the change was decided on, 0 for a new one;
// the same again is OK. The default tenant gets a record by it, too.
type PutTenant struct{ Tenant Tenant }

// DeleteTenant removes a tenant without queues, and its tokens.
type DeleteTenant struct{ Name string }

// CreateAccessToken stores a token.
type CreateAccessToken struct{ Token AccessToken }

// RevokeAccessToken removes a token; one that does not exist is OK.
type RevokeAccessToken struct{ ID uint64 }

func (*PutTenant) tag() uint8         { return tagPutTenant }
func (*DeleteTenant) tag() uint8      { return tagDeleteTenant }
func (*CreateAccessToken) tag() uint8 { return tagCreateAccessToken }
func (*RevokeAccessToken) tag() uint8 { return tagRevokeAccessToken }

func (c *PutTenant) encode(e *encoder) {
	e.tenant(c.Tenant)
	if c.Tenant.Limits != (Limits{}) {
		e.u64(c.Tenant.MaxBytes)
		e.limits(c.Tenant.Limits)
	} else if c.Tenant.MaxBytes > 0 { // left out where there is none: what was written before there were any stays as it is
		e.u64(c.Tenant.MaxBytes)
	}
}

func (d *decoder) putTenant() *PutTenant {
	c := &PutTenant{Tenant: d.tenant()}
	if d.err == nil && len(d.b) > 0 {
		if c.Tenant.MaxBytes = d.u64(); len(d.b) > 0 {
			c.Tenant.Limits = d.limits()
		} else if c.Tenant.MaxBytes == 0 {
			d.err = errMalformed
		}
	}
	return c
}

func (c *DeleteTenant) encode(e *encoder)      { e.str(c.Name) }
func (c *RevokeAccessToken) encode(e *encoder) { e.u64(c.ID) }

func (e *encoder) tenant(t Tenant) {
	e.u64(t.ID)
	e.str(t.Name)
	e.u32(t.MaxQueues)
	e.u32(t.PublishRate)
	e.u64(t.Version)
}

const tenantBytes = 8 + 4 + 4 + 4 + 8

func (d *decoder) tenant() Tenant {
	return Tenant{ID: d.u64(), Name: d.str(), MaxQueues: d.u32(), PublishRate: d.u32(), Version: d.u64()}
}

func (e *encoder) accessToken(t AccessToken) {
	e.u64(t.ID)
	e.b = append(e.b, t.Hash[:]...)
	e.str(t.Tenant)
	e.u8(uint8(t.Roles))
	e.str(t.Name)
}

const accessTokenBytes = 8 + sha256.Size + 4 + 1 + 4

func (d *decoder) accessToken() AccessToken {
	t := AccessToken{ID: d.u64()}
	copy(t.Hash[:], d.take(len(t.Hash)))
	t.Tenant, t.Roles, t.Name = d.str(), Roles(d.u8()), d.str()
	return t
}

// tenant finds a tenant by name.
func (d *data) tenant(name string) (Tenant, bool) {
	if id, ok := d.tenantIDs.Get(name); ok {
		return d.tenants.at(id), true
	}
	return Tenant{Name: name}, name == DefaultTenant || name == StagingTenant
}

func (s *State) putTenant(c *PutTenant) (bool, *refusal) {
	want := c.Tenant
	if !queue.ValidName(want.Name) || want.Name == StagingTenant {
		return false, refuse(code.InvalidName, "%q is not a tenant's name: %s", clip(want.Name), code.InvalidName.Info().Text)
	}
	if want.Limits != (Limits{}) && s.d.level < LevelLimits {
		return false, refuse(code.InvalidArgument, "limits need a catalog of level %d", LevelLimits)
	}
	have, ok := s.d.tenant(want.Name)
	want.ID = have.ID
	if ok && have.ID != 0 && have.MaxQueues == want.MaxQueues && have.PublishRate == want.PublishRate &&
		have.MaxBytes == want.MaxBytes && have.Limits == want.Limits {
		return false, nil
	}
	if have.Version != want.Version {
		return false, refuse(code.MutationFenced, "tenant %s is at version %d, this was decided on %d", want.Name, have.Version, want.Version)
	}
	if want.ID == 0 {
		if s.d.tenants.Len() >= MaxTenants {
			return false, refuse(code.LimitReached, "there are %d tenants, which is the limit: delete some", MaxTenants)
		}
		want.ID = s.d.newTenantID()
	}
	want.Version = have.Version + 1
	s.d.setTenant(want)
	return true, nil
}

func (s *State) deleteTenant(c *DeleteTenant) (bool, *refusal) {
	t, ok := s.d.tenant(c.Name)
	if !ok || t.ID == 0 {
		return false, nil
	}
	if n := s.d.queuesOf(t.Name); n > 0 && t.Name != DefaultTenant {
		return false, refuse(code.LimitReached, "tenant %s has %d queues: delete them first", t.Name, n)
	}
	s.d.dropTenant(t)
	s.d.countRevocation()
	for _, a := range s.d.accessTokens.Values() {
		if a.Tenant == t.Name && t.Name != DefaultTenant {
			s.d.dropToken(a)
		}
	}
	return true, nil
}

func (d *data) queuesOf(tenant string) uint32 {
	byName := d.names.at(tenant)
	return uint32(byName.Len())
}

func (s *State) createAccessToken(c *CreateAccessToken) (bool, *refusal) {
	t := c.Token
	_, known := s.d.tenant(t.Tenant)
	switch have, ok := s.d.accessTokens.Get(t.ID); {
	case ok && have == t:
		return false, nil
	case ok:
		return false, refuse(code.MutationFenced, "the token's id was given out")
	case t.ID == 0 || t.Roles.Rights() == 0 || t.Roles&^s.d.knownRoles() != 0 || len(t.Name) > MaxDomainBytes:
		return false, refuse(code.InvalidArgument, "a token needs an id, roles, and a name of at most %d bytes", MaxDomainBytes)
	case t.Roles.checkMark() != nil:
		return false, t.Roles.checkMark()
	case checkBackupRole(t) != nil:
		return false, checkBackupRole(t)
	case s.d.checkTerms(t) != nil:
		return false, s.d.checkTerms(t)
	case !known || t.Tenant == StagingTenant:
		return false, refuse(code.InvalidArgument, "%s", advice.NoTenant(clip(t.Tenant)))
	case s.d.accessTokens.Len() >= MaxAccessTokens:
		return false, refuse(code.LimitReached, "there are %d tokens, which is the limit: revoke some", MaxAccessTokens)
	case s.d.tokenIDs.has(string(t.Hash[:])):
		return false, refuse(code.MutationFenced, "the token was given out")
	}
	s.d.setToken(t)
	return true, nil
}

func (s *State) revokeAccessToken(c *RevokeAccessToken) (bool, *refusal) {
	t, ok := s.d.accessTokens.Get(c.ID)
	if ok {
		s.d.dropToken(t)
		s.d.countRevocation()
	}
	return ok, nil
}

// Tenants returns the tenants that have a record, by name.
func (v *View) Tenants() []Tenant {
	byName := func(a, b Tenant) int { return cmp.Compare(a.Name, b.Name) }
	return slices.SortedFunc(slices.Values(v.d.tenants.Values()), byName)
}

// Tenant returns a tenant; the default one exists without a record.
func (v *View) Tenant(name string) (Tenant, bool) { return v.d.tenant(name) }

// TenantID returns what tells a tenant from earlier and later ones of its name; "" is DefaultTenant. The id is 0 for
// the default tenant, which outlives its record, and for an owner of queues that has no record.
func (v *View) TenantID(name string) (id uint64, ok bool) {
	if name == "" || name == DefaultTenant || name == StagingTenant {
		return 0, true
	}
	id, ok = v.d.tenantIDs.Get(name)
	return id, ok || v.d.names.has(name)
}

// ValidName reports whether a queue or a tenant can have a name.
func ValidName(name string) bool { return queue.ValidName(name) }

// AccessTokens returns the tokens by id.
func (v *View) AccessTokens() []AccessToken {
	if v.d.accessTokens.Len() == 0 {
		return nil
	}
	return v.d.accessTokens.Values()
}

// TokenOf returns the token with a hash. What is compared is a hash of 256 random bits, so the time that a lookup takes tells nothing.
func (v *View) TokenOf(hash [sha256.Size]byte) (AccessToken, bool) {
	id, ok := v.d.tokenIDs.Get(string(hash[:]))
	return v.d.accessTokens.at(id), ok
}

// tenantBytes are the quotas of stored bytes by the tenants' ids.
func (d *data) tenantBytes() map[uint64]uint64 {
	out := map[uint64]uint64{}
	for id, t := range d.tenants.Scan {
		if t.MaxBytes > 0 {
			out[id] = t.MaxBytes
		}
	}
	return out
}

// setTenantBytes is the inverse; false if one is of no tenant, or none.
func (d *data) setTenantBytes(limits map[uint64]uint64) bool {
	for id, limit := range limits {
		t, ok := d.tenants.Get(id)
		if !ok || limit == 0 {
			return false
		}
		t.MaxBytes = limit
		d.setTenant(t)
	}
	return true
}
