// Package wire reads and writes the two protocols of Amazon SQS: JSON 1.0, and Query with its XML answers.
//
// Both protocols decode into one Request, and encode the same answers and faults. The package knows the spelling of
// SQS, and nothing of its rules or of TierQ.
package wire
