package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// CheckCatalog is CheckShard for the catalog, which holds the fleet's metadata. The error is LIMIT_REACHED until every
// host runs a version that compares the catalog.
func (c *Client) CheckCatalog(ctx context.Context, progress func(*tierqv1.CheckRound)) (*tierqv1.CheckRound, error) {
	return c.checkUntilDone(ctx, &tierqv1.BeginCheckRequest{Catalog: true}, progress)
}

// CatalogCheckStatus is CheckStatus for the catalog. The call takes an operator.
func (c *Client) CatalogCheckStatus(ctx context.Context) (*tierqv1.CheckStatusResponse, error) {
	return callCheck(ctx, c, read(route{}), checkStubs.CheckStatus, &tierqv1.CheckStatusRequest{Catalog: true})
}

// ReleaseCatalogReplica is ReleaseReplica for the catalog.
func (c *Client) ReleaseCatalogReplica(ctx context.Context, host uint64) error {
	_, err := callCheck(ctx, c, write(true), checkStubs.ReleaseReplica,
		&tierqv1.ReleaseReplicaRequest{Catalog: true, Host: host})
	return err
}
