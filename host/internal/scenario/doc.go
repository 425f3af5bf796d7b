// Package scenario tests the packages fleetview, quarantine and moves together, by scenario files and without a fleet.
// The catalog is the real state machine. The Raft engine, the reports and the time are a model.
//
// The directives are listed in scenario_test.go. After a change of the rules, run the tests with -rewrite, and read the
// diff.
package scenario
