// Package commands gives a usermodel.Fleet the methods that do what the command line does.
package commands

import (
	"context"
	"net/http"
	"slices"

	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

// Commands makes its calls through the HTTP client that each method is given.
type Commands struct {
	// APIs are the API addresses of the full hosts.
	APIs []string
	// NewDir returns a new directory for a backup.
	NewDir func() string
}

// Addrs returns APIs.
func (c Commands) Addrs() []string { return c.APIs }

func (c Commands) withClient(through *http.Client, do func(context.Context, *client.Client) error) error {
	cl, err := client.New(client.Options{Addrs: c.APIs, HTTPClient: through})
	if err != nil {
		return err
	}
	ctx := context.Background()
	defer cl.Close(ctx)
	return do(ctx, cl)
}

// Apply is `tierq apply`.
func (c Commands) Apply(through *http.Client, text string) error {
	file, err := definitions.Parse([]byte(text))
	if err != nil {
		return err
	}
	return c.withClient(through, func(ctx context.Context, cl *client.Client) error {
		fleet := definitions.Fleet{Client: func(string) (*client.Client, error) { return cl, nil }}
		plan, err := definitions.NewPlan(ctx, fleet, file)
		if err != nil {
			return err
		}
		return definitions.Apply(ctx, fleet, file, plan, func(definitions.Change) {})
	})
}

// Save is `tierq snapshot save`. It returns the backup's directory.
func (c Commands) Save(through *http.Client, queues []string) (string, error) {
	dir := c.NewDir()
	return dir, c.withClient(through, func(ctx context.Context, cl *client.Client) error {
		_, err := backup.Save(ctx, cl, slices.Sorted(slices.Values(queues)), dir, nil)
		return err
	})
}

// Restore is `tierq snapshot restore`.
func (c Commands) Restore(through *http.Client, dir string) error {
	return c.withClient(through, func(ctx context.Context, cl *client.Client) error {
		_, err := backup.Restore(ctx, cl, dir, backup.RestoreOptions{})
		return err
	})
}

// Delete is `tierq queue delete`.
func (c Commands) Delete(through *http.Client, queue string) error {
	return c.withClient(through, func(ctx context.Context, cl *client.Client) error {
		return cl.DeleteQueue(ctx, queue)
	})
}
