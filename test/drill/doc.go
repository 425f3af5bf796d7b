// Package drill types what TierQ tells an operator to type, against real hosts in the trouble that the text is about. A
// drill runs a section of the runbook. A situation follows the advice of a refusal or a finding (testdata/advice.txt).
// An outage runs every command and call while a host is down (testdata/outage.txt).
package drill
