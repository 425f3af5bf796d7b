package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommandsAndFlagsAreKept finds every command of each release, and every flag with its type and default.
func TestCommandsAndFlagsAreKept(t *testing.T) {
	all := releases(t)
	now := present(t, all[0]).commands(t) // The help is the same in each release's directory.
	for _, r := range all {
		for _, line := range lines(t, r.path("commands.txt")) {
			if !slices.Contains(now, line) {
				t.Errorf("release %s has `%s`, this commit has not", r, line)
			}
		}
	}
}

var (
	commandLine = regexp.MustCompile(`(?m)^  (\S+)`)
	// commandList matches a heading and its lines. otherLists are the headings that list no commands.
	commandList = regexp.MustCompile(`(?m)^(\w.*):\n((?:  .*\n)+)`)
	otherLists  = []string{"Aliases", "Examples", "First steps", "Flags", "Global Flags"}
	// wrapped matches the break inside a flag's text.
	wrapped = regexp.MustCompile(`\n {8,}`)
	// flagLine matches the names and type of a flag, and a default that is a single value.
	flagLine = regexp.MustCompile(`(?m)^ +((?:-\w, )?--\S+(?: \S+)?)  .*?( \(default +\S+\))?$`)
)

// commands walks --help from a command down, and returns one line for each command and flag.
func (p program) commands(t *testing.T, path ...string) []string {
	name := strings.Join(append([]string{"tierq"}, path...), " ")
	help := p.run(t, slices.Concat(path, []string{"--help"})...)
	all := []string{name}
	for _, flag := range flagLine.FindAllStringSubmatch(wrapped.ReplaceAllString(section(help, "Flags"), "  "), -1) {
		if flag[1] != "-h, --help" {
			all = append(all, name+" "+strings.Join(strings.Fields(flag[1]+flag[2]), " "))
		}
	}
	_, usage, _ := strings.Cut(help, "\nUsage:\n")
	for _, list := range commandList.FindAllStringSubmatch(usage, -1) {
		if slices.Contains(otherLists, list[1]) {
			continue
		}
		for _, sub := range commandLine.FindAllStringSubmatch(list[2], -1) {
			all = append(all, p.commands(t, slices.Concat(path, sub[1:])...)...)
		}
	}
	return all
}

func section(help, title string) string {
	_, rest, _ := strings.Cut(help, "\n"+title+":\n")
	body, _, _ := strings.Cut(rest, "\n\n")
	return body
}
