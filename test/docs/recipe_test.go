package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// maxCarriers bounds the files that only carry a plain option.
const maxCarriers = 7

// TestRecipeOfAnOption holds "Add an option" to the files that name two of today's options.
func TestRecipeOfAnOption(t *testing.T) {
	tr := readTree(t, repository)
	_, recipe, _ := strings.Cut(tr.texts["CONTRIBUTING.md"], "\n## Add an option\n")
	recipe, _, _ = strings.Cut(recipe, "\n## ")
	listed := captures("`([^`]+)`", strings.Join(captures("(?m)^\\| (`[^|]+)", recipe), " "))
	// The values are the places that give each option its effect.
	for option, effects := range map[string][]string{
		"record_?after":   {"queue/home/", "node/internal/partition/chores.go", "internal/definitions/firstgroups.go"},
		"retain_?message": {"queue/retain.go", "internal/definitions/queue.go", "internal/definitions/queueorder.go"},
	} {
		names := regexp.MustCompile("(?i)" + option)
		var carriers []string
		for name, text := range tr.texts {
			isEffect := slices.ContainsFunc(effects, func(place string) bool { return strings.HasPrefix(name, place) })
			if isProductSource(name) && !isEffect && names.MatchString(text) {
				carriers = append(carriers, name)
			}
		}
		assert.NotEmpty(t, carriers, option)
		assert.Subset(t, listed, carriers, "the recipe's table must list each file that carries %s", option)
		assert.LessOrEqual(t, len(carriers), maxCarriers, "%s: %v", option, carriers)
	}
}

var testOrGenerated = regexp.MustCompile(`^(test|docs|internal/usermodel)/|_test\.go$|\.pb\.go$`)

func isProductSource(name string) bool {
	return (strings.HasSuffix(name, ".go") || strings.HasSuffix(name, ".proto")) && !testOrGenerated.MatchString(name)
}
