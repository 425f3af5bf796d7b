//go:build integration || clients || deploy || examples || promtool || record || upgrade

package testtier

// The other tags belong to tests with make targets of their own, which start processes too.
const integration = true
