//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/sim/internal/check"
)

// useCatalog changes a queue's labels, and creates and deletes tenants and tokens. In the end the fleet has
// what its answers have confirmed.
func useCatalog(s *usage) func() {
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo()}, retrying())
	var label check.Setting[string]
	tenants, tokens := map[string]*check.Setting[bool]{}, map[uint64]*check.Setting[bool]{}
	call := func(name string, do func(context.Context) error) error {
		began, err := time.Now(), attempt(5*sec, do)
		s.detail("admin", "%s: %v", name, err)
		s.noteCommand(name, err)
		if err == nil && time.Since(began) > answeredAtOnce {
			return errors.New("an earlier try may still take effect")
		}
		return err
	}
	s.every(2*sec, func(n int) {
		value := fmt.Sprint(n)
		noteAnswer(&label, value, call("change of labels", func(ctx context.Context) error {
			q, err := s.client.DescribeQueue(ctx, s.name)
			if err != nil {
				return err
			}
			return errorOf(s.client.SetLabels(ctx, s.name, map[string]string{"n": value, "team": "a"}, q.LabelsVersion))
		}))
	})
	s.every(4*sec, func(n int) {
		name, exists := fmt.Sprint("tenant", n), &check.Setting[bool]{}
		tenants[name] = exists
		noteAnswer(exists, true, call("creation of a tenant", func(ctx context.Context) error {
			return s.client.PutTenant(ctx, &tierqv1.Tenant{Name: name, MaxQueues: 3})
		}))
		if s.oneIn(2) {
			noteAnswer(exists, false, call("deletion of a tenant", func(ctx context.Context) error {
				return s.client.DeleteTenant(ctx, name)
			}))
		}
	})
	s.every(4*sec, func(n int) {
		token := &tierqv1.Token{Tenant: "default", Name: fmt.Sprint("token", n), Roles: []string{"produce"},
			Sqs: s.oneIn(2)}
		if s.oneIn(2) {
			token.Roles, token.Grants = nil, []string{"consume:" + s.name}
		}
		var id uint64
		_ = call("creation of a token", func(ctx context.Context) error {
			r, err := s.client.CreateToken(ctx, token)
			id = r.GetId()
			return err
		})
		if id == 0 {
			return
		}
		tokens[id] = &check.Setting[bool]{}
		if tokens[id].Confirmed(true); s.oneIn(2) {
			noteAnswer(tokens[id], false, call("revocation of a token", func(ctx context.Context) error {
				return s.client.RevokeToken(ctx, id)
			}))
		}
	})
	return func() {
		s.finally("an answer does not hold", func(ctx context.Context) error {
			q, errQueue := s.client.DescribeQueue(ctx, s.name)
			allTenants, errTenants := s.client.ListTenants(ctx)
			allTokens, errTokens := s.client.ListTokens(ctx)
			err := errors.Join(errQueue, errTenants, errTokens, label.Check(q.GetLabels()["n"]))
			for name, exists := range tenants {
				is := func(t *tierqv1.Tenant) bool { return t.Name == name }
				err = errors.Join(err, exists.Check(slices.ContainsFunc(allTenants, is)))
			}
			for id, exists := range tokens {
				is := func(t *tierqv1.Token) bool { return t.Id == id }
				err = errors.Join(err, exists.Check(slices.ContainsFunc(allTokens, is)))
			}
			return err
		})
	}
}
