//go:build integration || examples

// Package browser drives the console in Chromium as a user does, and fails the test on each error that the page
// reports.
package browser
