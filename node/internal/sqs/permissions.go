package sqs

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/tierq/tierq/node/internal/sqs/wire"
)

// The front stores a queue's Policy and returns it. Only the roles of tokens grant anything.

const (
	maxStatements       = 20
	maxStatementActions = 7
	maxPrincipals       = 50
)

var accountID = regexp.MustCompile(`^[0-9]{12}$`)

// policy is the attribute Policy. Members that the front does not know stay as they are.
type policy map[string]any

func parsePolicy(value string) (p policy) {
	d := json.NewDecoder(strings.NewReader(value))
	d.UseNumber()
	if !json.Valid([]byte(value)) || d.Decode(&p) != nil {
		return nil
	}
	return p
}

func normalPolicy(value string) (string, error) {
	if len(value) > 2*maxPolicyBytes { // Room for white space.
		return "", policyTooLarge()
	}
	p := parsePolicy(value)
	if p == nil || !isText(value) {
		return "", badAttribute(accessPolicy, "Must be a JSON object.")
	}
	return p.text()
}

func policyTooLarge() error {
	return wire.OverLimit.With("A policy has at most %d statements, %d principals and %d bytes.",
		maxStatements, maxPrincipals, maxPolicyBytes)
}

func (p policy) text() (string, error) {
	statements, principals := p.statements(), 0
	for _, s := range statements {
		principals += len(listOf(member(member(s, "Principal"), "AWS")))
	}
	text := compact(p)
	if len(text) > maxPolicyBytes || len(statements) > maxStatements || principals > maxPrincipals {
		return "", policyTooLarge()
	}
	if !isText(text) {
		return "", badAttribute(accessPolicy, "Must hold only characters that a message body may hold.")
	}
	return text, nil
}

func (p policy) statements() []any { return listOf(p["Statement"]) }

func (p policy) indexOf(label string) int {
	return slices.IndexFunc(p.statements(), func(s any) bool { return member(s, "Sid") == label })
}

// store makes statements those of the policy in a queue's labels. The attribute goes with its last statement.
func (p policy) store(l labels, statements []any) error {
	p["Statement"] = statements
	text, err := p.text()
	if len(statements) == 0 {
		text = ""
	}
	l.set(accessPolicy, text)
	l.touch()
	return err
}

func member(object any, name string) any {
	members, _ := object.(map[string]any)
	return members[name]
}

// listOf reads a member that is one value or a list. oneOrList writes such a member.
func listOf(v any) []any {
	if list, ok := v.([]any); ok || v == nil {
		return list
	}
	return []any{v}
}

func oneOrList(prefix string, names []string, suffix string) any {
	list := make([]any, len(names))
	for i, name := range names {
		list[i] = prefix + name + suffix
	}
	if len(list) == 1 {
		return list[0]
	}
	return list
}

func (c *call) addPermission(ctx context.Context) (any, error) {
	return nil, c.relabel(ctx, func(q target, l labels) error {
		if err := c.checkPermission(); err != nil {
			return err
		}
		p := parsePolicy(q.attribute(accessPolicy))
		if p == nil {
			p = policy{"Version": "2008-10-17", "Id": c.arnOf(q.Name) + "/SQSDefaultPolicy"}
		}
		if p.indexOf(c.Label) >= 0 {
			return wire.InvalidValue("Label", c.Label, "Already exists.")
		}
		return p.store(l, append(p.statements(), map[string]any{
			"Sid": c.Label, "Effect": "Allow", "Action": oneOrList("SQS:", c.Actions, ""), "Resource": c.arnOf(q.Name),
			"Principal": map[string]any{"AWS": oneOrList("arn:aws:iam::", c.AWSAccountIDs, ":root")},
		}))
	})
}

var grantable = []string{
	"*", "ChangeMessageVisibility", "DeleteMessage", "GetQueueAttributes", "GetQueueUrl",
	"ListDeadLetterSourceQueues", "PurgeQueue", "ReceiveMessage", "SendMessage",
}

func (c *call) checkPermission() error {
	switch {
	case !isShortName(c.Label):
		return wire.InvalidValue("Label", c.Label, "Must be 1 to 80 alphanumeric characters, hyphens or underscores.")
	case len(c.Actions) == 0:
		return wire.Missing("Actions")
	case len(c.Actions) > maxStatementActions:
		return wire.OverLimit.With("%d Actions were found, maximum allowed is %d.", len(c.Actions), maxStatementActions)
	case len(c.AWSAccountIDs) == 0:
		return wire.InvalidValue("PrincipalId", "[]", "Unable to verify.")
	}
	for _, id := range c.AWSAccountIDs {
		if !accountID.MatchString(id) {
			return wire.InvalidValue("PrincipalId", id, "Must be an account id of 12 digits.")
		}
	}
	for _, action := range c.Actions {
		if !slices.Contains(grantable, action) {
			return wire.InvalidValue("ActionName", "SQS:"+action,
				"Only the queue owner is allowed to invoke this action.")
		}
	}
	return nil
}

func (c *call) removePermission(ctx context.Context) (any, error) {
	return nil, c.relabel(ctx, func(q target, l labels) error {
		p := parsePolicy(q.attribute(accessPolicy))
		i := p.indexOf(c.Label)
		if i < 0 {
			return wire.InvalidValue("Label", c.Label, "can't find label.")
		}
		return p.store(l, slices.Delete(p.statements(), i, i+1))
	})
}
