//go:build linux

package measure

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/internal/issuertest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var accessTurns = flag.Int("access-turns", 0, "turns of each token in TestAccessCost")

// TestAccessCost prints the rate of publishes by kind of token. Short turns in random order share the machine's moods,
// and a second plain token shows the noise.
func TestAccessCost(t *testing.T) {
	if *accessTurns == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-access`")
	}
	grants := []string{"produce:q"} // the last that is looked at
	for len(grants) < 32 {
		grants = append(grants, fmt.Sprintf("produce:other-%d-*", len(grants)))
	}
	issuer := issuertest.Start(t)
	f, operator := rig.StartWithTokens(t, 2, fmt.Sprintf("  issuers: [{issuer: %q, audience: tierq, rules: "+
		"[{claim: sub, value: worker, tenant: default, allow: [%s]}]}]\n", issuer.URL, strings.Join(grants, ", ")))
	_, err := operator.CreateQueue(t.Context(),
		&tierqv1.CreateQueueRequest{Name: "q", Options: &tierqv1.QueueOptions{TtlMs: 2000}})
	require.NoError(t, err)
	q, err := operator.DescribeQueue(t.Context(), "q")
	require.NoError(t, err)
	plain, jwt := &tierqv1.Token{Roles: []string{"produce"}}, issuer.Token(time.Hour,
		issuertest.Claims{"padding": strings.Repeat("x", 550)})
	names := []string{"plain", "plain again", "32 grants", fmt.Sprintf("JWT of %d bytes", len(jwt))}
	tokens := []string{
		f.NewToken(operator, plain), f.NewToken(operator, plain),
		f.NewToken(operator, &tierqv1.Token{Grants: grants}), jwt,
	}
	body := strings.Repeat("x", 256)
	var streams, posts []func() error
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: accessPublishers}}
	for _, token := range tokens {
		c, err := client.New(client.Options{Addrs: f.Addrs(), Token: token})
		require.NoError(t, err)
		defer c.Close(t.Context())
		streams = append(streams, func() error {
			_, err := c.Publish(t.Context(), "q", client.Message{Body: []byte(body)})
			return err
		})
		posts = append(posts, func() error {
			return postAs(web, token, "http://"+q.Partitions[0].LeaderApi+"/v1/queues/q/messages", body)
		})
	}
	t.Run("Go client", func(t *testing.T) { compareTokens(t, names, streams) })
	t.Run("plain HTTP", func(t *testing.T) { compareTokens(t, names, posts) })
}

const accessPublishers = 64

func postAs(web *http.Client, token, url, body string) error {
	r, _ := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	resp, err := web.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %v", text, err)
	}
	return nil
}

func compareTokens(t *testing.T, names []string, publish []func() error) {
	rates, order := make([][]float64, len(names)), rig.NewRand(t)
	for range *accessTurns {
		for _, i := range order.Perm(len(names)) {
			var publishers errgroup.Group
			var sent atomic.Int64
			began := time.Now()
			for range accessPublishers {
				publishers.Go(func() (err error) {
					for ; err == nil && time.Since(began) < 150*time.Millisecond; sent.Add(1) {
						err = publish[i]()
					}
					return err
				})
			}
			require.NoError(t, publishers.Wait())
			rates[i] = append(rates[i], float64(sent.Load())/time.Since(began).Seconds())
		}
	}
	middle := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	for i, name := range names {
		var ratios []float64
		for turn, rate := range rates[i] {
			ratios = append(ratios, rate/rates[0][turn])
		}
		t.Logf("%-18s %6.0f publishes/s, %.3f x plain (target: 0.95)", name, middle(rates[i]), middle(ratios))
	}
}
