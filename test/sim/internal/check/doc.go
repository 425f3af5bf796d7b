// Package check holds the safety rules of a simulation that package account lacks. Each method takes one observation,
// and returns an error if the observation breaks a rule. The types have no locks.
package check
