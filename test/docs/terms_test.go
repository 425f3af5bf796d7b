package docs

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// usualTerms maps the words that only this code base uses to the terms that a reader expects.
var usualTerms = map[string]string{
	`hand-?outs?|hand(?:s|ed)? out`:           "delivery, deliver",
	`(?:admin|an|the) acts?`:                  "admin operation, bulk action",
	`(?:an?|each|every|any) front|fronts`:     "API",
	`told address(?:es)?`:                     "advertised address",
	`anew`:                                    "rebuild, again",
	`mend(?:s|ed)?`:                           "fix, repair",
	`sick hosts?`:                             "degraded host",
	`first pause`:                             "initial backoff",
	`(?:the|a|parked|moved|its|\d+) letters?`: "dead letter",
	`(?:the|required) trail`:                  "audit log",
}

// notProse matches code, and the targets of links.
var notProse = regexp.MustCompile("(?s)```.*?```|`[^`]*`|\\]\\([^)]*\\)")

// privateWordsIn lists the words of a page that have a usual term, each with that term.
func privateWordsIn(page string) (found []string) {
	prose := strings.Join(strings.Fields(notProse.ReplaceAllString(page, " ")), " ")
	for pattern, usual := range usualTerms {
		for _, words := range regexp.MustCompile(`(?i)\b(?:`+pattern+`)\b`).FindAllString(prose, -1) {
			found = append(found, words+" → "+usual)
		}
	}
	return found
}

// otherPages are the pages outside docs that use the manual's terms.
var otherPages = []string{"README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "MAINTAINING.md", "test/README.md"}

// makefileProse returns the comments and the lines of help of a Makefile.
func makefileProse(makefile string) string {
	return strings.Join(captures(`(?m)(?:^| )#[#@]* (.*)`, makefile), "\n")
}

// TestManualUsesUsualTerms also covers the help, the error codes, the metrics and the API, by their generated pages.
func TestManualUsesUsualTerms(t *testing.T) {
	tr := readTree(t, repository)
	assert.Empty(t, privateWordsIn(makefileProse(tr.texts["Makefile"])), "Makefile")
	var guides strings.Builder
	for name := range tr.pages {
		isDesign := path.Base(name) == "DESIGN.md"
		if !strings.HasPrefix(name, "docs/") && !slices.Contains(otherPages, name) && !isDesign {
			continue
		}
		assert.Empty(t, privateWordsIn(tr.texts[name]), name)
		if strings.HasPrefix(name, "docs/") && path.Dir(name) != "docs/reference" {
			guides.WriteString(strings.Join(strings.Fields(strings.ToLower(tr.texts[name])), " "))
		}
	}
	for _, term := range []string{
		"offset", "dlq", "oidc", "mtls", "acl", "audit log", "high availability", "incremental", "visibility timeout",
		"consumer lag", "fifo", "ttl", "backoff", "replication factor", "advertised address", "prefetch",
	} {
		assert.True(t, strings.Contains(guides.String(), term), "a search of the guides for %q finds nothing", term)
	}
}

func TestPrivateWordsAreFound(t *testing.T) {
	for page, want := range map[string]int{
		"Every hand-out counts. The replica is made\nanew.":              2,
		"A dead letter stays. Put a balancer in front.":                  0,
		"Run `tierq trail`, as [the guide](security.md#the-trail) says.": 0,
		"```\nthe trail\n```": 0,
	} {
		assert.Len(t, privateWordsIn(page), want, page)
	}
}

func TestProseOfAMakefile(t *testing.T) {
	const makefile = "# One.\n##@ Two\na: b ## three\n\trun -letters=1\n## four\ndefine fault.trail\n"
	assert.Equal(t, "One.\nTwo\nthree\nfour", makefileProse(makefile))
}
