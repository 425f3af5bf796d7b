package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/login"
	"github.com/tierq/tierq/node/yamlfile"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	maxIssuers         = 16
	maxIssuerRules     = 1000
	maxIssuerTextBytes = 512
)

// IssuerConfig lets callers in by the JWTs of one issuer (docs/operate/security.md). The files are followed.
type IssuerConfig struct {
	// Issuer must equal a token's iss, and Audience must be in its aud.
	Issuer   string `yaml:"issuer"`
	Audience string `yaml:"audience"`
	// AudienceClaim stands in for aud in tokens that have none, such as client_id for Amazon Cognito.
	AudienceClaim string `yaml:"audience_claim,omitempty"`
	// JWKSURL or JWKSFile has the issuer's keys. Without both, the keys are found by OpenID discovery at Issuer.
	JWKSURL  string `yaml:"jwks_url,omitempty"`
	JWKSFile string `yaml:"jwks_file,omitempty"`
	// CA is a PEM file with the roots of the issuer's TLS. Defaults to the system's roots.
	CA string `yaml:"ca,omitempty"`
	// TokenFile holds a bearer token that is sent to JWKSURL.
	TokenFile string `yaml:"token_file,omitempty"`
	// Rules give rights. The first matching rule chooses the tenant, and all matching rules of that tenant add up.
	Rules []IssuerRule `yaml:"rules"`
	// ChooseTenant lets a call name any tenant of the token's matching rules, in place of the first.
	ChooseTenant bool `yaml:"choose_tenant,omitempty"`
}

// IssuerRule gives rights to the tokens whose claim has a value.
type IssuerRule struct {
	// Claim is a name, or a path with dots. A final * in Value stands for any rest.
	Claim string `yaml:"claim"`
	Value string `yaml:"value"`
	// Tenant may be left out only for the role operator.
	Tenant string `yaml:"tenant,omitempty"`
	// Role lists roles for all queues, with commas. Allow lists grants, such as consume:mail-*. Set one of the two.
	Role  string   `yaml:"role,omitempty"`
	Allow []string `yaml:"allow,omitempty"`
}

func (a *AuthConfig) issuerList() []IssuerConfig {
	if a == nil || a.Issuers == nil {
		return nil
	}
	return *a.Issuers
}

// checkedIssuers returns issuers that may be used only if there is no problem.
func (a *AuthConfig) checkedIssuers() (out []login.Issuer, problems []error) {
	list := a.issuerList()
	switch {
	case len(list) > maxIssuers:
		return nil, []error{fmt.Errorf("auth.issuers: %d issuers: list at most %d", len(list), maxIssuers)}
	case len(list) > 0 && !a.Required:
		problems = append(problems, errors.New("auth.issuers: set auth.required, or every caller is an operator"))
	}
	for i, c := range list {
		issuer, wrong := login.Issuer{
			Source: c.source(), Audience: c.Audience, AudienceClaim: c.AudienceClaim, ChooseTenant: c.ChooseTenant,
		}, c.problems()
		same := func(o login.Issuer) bool { return o.Name == c.Issuer && o.Audience == c.Audience }
		if slices.ContainsFunc(out, same) {
			wrong = append(wrong, errors.New("issuer: listed twice with this audience: join the rules"))
		}
		for j, r := range c.Rules {
			rule, err := r.checked()
			if issuer.Rules = append(issuer.Rules, rule); err != nil {
				wrong = append(wrong, fmt.Errorf("rules[%d].%w", j, err))
			}
		}
		for _, err := range wrong {
			problems = append(problems, fmt.Errorf("auth.issuers[%d].%w", i, err))
		}
		out = append(out, issuer)
	}
	return out, problems
}

func (c IssuerConfig) source() login.Source {
	return login.Source{Name: c.Issuer, JWKSURL: c.JWKSURL, JWKSFile: c.JWKSFile, CA: c.CA, TokenFile: c.TokenFile}
}

func (c IssuerConfig) problems() []error {
	problems := []error{
		cmp.Or(needText("issuer", c.Issuer, "the iss of the tokens"), c.sourceProblem()),
		needText("audience", c.Audience, "the aud of the tokens, such as tierq"),
	}
	if c.AudienceClaim != "" {
		problems = append(problems, needText("audience_claim", c.AudienceClaim, "a claim, such as client_id"))
	}
	if len(c.Rules) == 0 || len(c.Rules) > maxIssuerRules {
		problems = append(problems, fmt.Errorf("rules: list 1 to %d rules like "+
			"{claim: groups, value: payments, tenant: acme, role: consume}", maxIssuerRules))
	}
	return slices.DeleteFunc(problems, func(err error) bool { return err == nil })
}

func (c IssuerConfig) sourceProblem() error {
	key, url := "issuer", c.Issuer
	switch {
	case c.JWKSFile != "" && c.JWKSURL+c.CA+c.TokenFile != "":
		return errors.New("jwks_file: the host fetches nothing then: remove jwks_url, ca and token_file")
	case c.JWKSFile != "":
		return nil
	case c.JWKSURL != "":
		key, url = "jwks_url", c.JWKSURL
	case c.TokenFile != "":
		return errors.New("token_file: set jwks_url too, which is the only address that gets the token")
	}
	if err := login.CheckURL(url); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return needText(key, url, "a URL")
}

func needText(key, text, what string) error {
	if text == "" || len(text) > maxIssuerTextBytes || strings.TrimSpace(text) != text {
		return fmt.Errorf("%s: write %s, in 1 to %d bytes without spaces around", key, what, maxIssuerTextBytes)
	}
	return nil
}

func (r IssuerRule) checked() (login.Rule, error) {
	out := login.Rule{Claim: r.Claim, Value: r.Value, Tenant: r.Tenant}
	err := cmp.Or(needText("claim", r.Claim, "the name of a claim, such as sub or groups"),
		needText("value", r.Value, "the claim's value, or its start and a final *"))
	switch {
	case err != nil:
		return out, err
	case strings.Contains(strings.TrimSuffix(r.Value, "*"), "*"):
		return out, errors.New("value: only the last character may be *")
	case (r.Role == "") == (len(r.Allow) == 0):
		return out, errors.New("allow: set either allow, such as [produce:orders], or role, such as consume")
	case r.Role != "":
		roles, err := catalog.ParseRoles(strings.Split(strings.ToLower(r.Role), ","))
		if out.Roles = api.Role(roles); err != nil {
			return out, fmt.Errorf("role: %w", err)
		}
	}
	if out.Grants, err = api.ParseGrants(r.Allow); err != nil {
		return out, fmt.Errorf("allow: %w", err)
	}
	if out.Roles&(api.RoleOperator|api.RoleBackup) != 0 {
		out.Tenant = cmp.Or(out.Tenant, catalog.DefaultTenant)
	}
	if out.Roles&api.RoleBackup != 0 && out.Tenant != catalog.DefaultTenant {
		return out, errors.New("tenant: the role backup saves the queues of all tenants: leave the key out")
	}
	return out, checkTenantKey(out.Tenant)
}

func checkTenantKey(name string) error {
	if !catalog.ValidName(name) || name == catalog.StagingTenant {
		return fmt.Errorf("tenant: %.80q is not a tenant's name: %s", name, code.InvalidName.Info().Text)
	}
	return nil
}

// ruleWarnings names each issuer's first rule for operators that an earlier rule can hide.
func (a *AuthConfig) ruleWarnings() (warnings []string) {
	for i, c := range a.issuerList() {
		var earlier []login.Rule
		for j, r := range c.Rules[:min(len(c.Rules), maxIssuerRules)] {
			rule, _ := r.checked() // Validate refuses the problems.
			if k := slices.IndexFunc(earlier, func(e login.Rule) bool { return e.Hides(rule) }); k >= 0 {
				warnings = append(warnings, fmt.Sprintf("auth.issuers[%d].rules[%d]: a caller who also matches "+
					"rules[%d] gets the tenant %s, and is no operator: move this rule to the top",
					i, j, k, earlier[k].Tenant))
				break
			}
			earlier = append(earlier, rule)
		}
	}
	return warnings
}

func (f *configFile) readIssuerPaths() {
	list := f.cfg.Auth.issuerList()
	for i := range list {
		key := fmt.Sprintf("auth.issuers[%d].", i)
		f.expandHome(key+"jwks_file", &list[i].JWKSFile)
		f.expandHome(key+"ca", &list[i].CA)
		f.expandHome(key+"token_file", &list[i].TokenFile)
	}
}

// checkIssuerFiles only warns, because a host starts without an issuer's keys.
func (f *configFile) checkIssuerFiles() {
	for i, c := range f.cfg.Auth.issuerList() {
		if err := c.source().CheckFiles(); err != nil && f.cfg.Self().Role == RoleFull {
			f.noteText(yamlfile.Ambiguous, fmt.Sprintf("auth.issuers[%d].%v", i, err))
		}
	}
}

// openLogin gives the door the issuers, and follows their keys until ctx ends. A witness has no door, and calls no
// issuer.
func (n *Node) openLogin(ctx context.Context, tasks *sync.WaitGroup) {
	issuers, _ := n.cfg.Auth.checkedIssuers() // Validate has refused the problems.
	if n.cfg.Self().Role != RoleFull {
		issuers = nil
	}
	n.issuers = login.New(issuers, n.log)
	n.logins = fleet.NewLogins(n.member, n.issuers.LacksKeys)
	n.registry.MustRegister(n.issuers)
	tasks.Go(func() { n.issuers.Run(ctx, n.raft.IssuerFile()) })
	if len(issuers) > 0 {
		n.access.Login = n.issuers.Login
		tasks.Go(func() { n.logins.Run(ctx) })
	}
}

var issuerWarningKinds = map[login.Trouble]string{
	login.NoKeys: doctor.WarningIssuerNoKeys, login.StaleKeys: doctor.WarningIssuerStale,
	login.NoUsableKey: doctor.WarningIssuerUnusable,
}

func issuerWarnings(v *login.Verifier) (warnings []*tierqv1.HostWarning) {
	for _, p := range v.Problems() {
		warnings = append(warnings, newWarning(issuerWarningKinds[p.Trouble], p.Detail))
	}
	return warnings
}
