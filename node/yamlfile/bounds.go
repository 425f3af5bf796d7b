package yamlfile

import (
	"fmt"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"
)

// Package yaml builds a tree of the whole text, at about 180 bytes a node, and cannot be stopped half way. So the
// nodes are counted before the parse, and whatever aliases and variables add is charged to the same bound.
const (
	maxValues = 1_000_000
	// bytesPerValue is how much text counts as one more value, in the file and in what an alias or a variable adds.
	bytesPerValue = 64
	// maxItems bounds the mappings in lists. Each becomes a struct, and often a plan of work.
	maxItems = 210_000
	// maxMerges bounds how deep merge keys nest.
	maxMerges = 32
	// maxFindings ends the reading of a file that is not of this format at all.
	maxFindings = 1000
)

// countValues returns an upper bound of the nodes below the root of a text's tree. Every such node follows from a
// mark, so the count needs no parse. Marks in quotes and comments count too, and so do comments and anchors,
// which the parser keeps.
func countValues(text string) (n int) {
	paid := 0 // of the next colon's key and value
	for i := range len(text) {
		switch text[i] {
		case '{': // {a} has a key and a null
			n, paid = n+2, 2
		case ',': // [a, b: c] has a mapping too
			n, paid = n+2, 1
		case ':':
			n, paid = n+2-paid, 0
		case '?':
			n += 2
		case '#':
			n += 3
		case '[', '&':
			n++
		case '-':
			if i+1 == len(text) || text[i+1] <= ' ' || text[i+1] > '~' { // a space or any of YAML's line ends
				n++
			}
		}
	}
	return n
}

// tagDirective gives tags a prefix, which the parser copies into each tagged node.
var tagDirective = regexp.MustCompile(`(^|[\r\n\x{85}\x{2028}\x{2029}])%TAG[ \t]`)

// admit reports whether the tree of a text is small enough to build.
func (d *decoder) admit(text string) bool {
	if strings.Contains(text, "%TAG") && tagDirective.MatchString(text) {
		d.note(Wrong, 0, "", "the file has a %TAG directive: remove it, because no value needs a tag")
		return false
	}
	return d.charge(0, countValues(text)+len(text)/bytesPerValue)
}

// charge counts values, and reports whether the walk may go on.
func (d *decoder) charge(line, values int) bool {
	if d.values += values; d.values > maxValues {
		d.end(line, fmt.Sprintf("the file has more than %d keys and values, with all that its aliases and variables "+
			"stand for: split the file", maxValues))
	}
	return d.goesOn()
}

// step charges a node that may be read more than once, and reports whether the walk may go on.
func (d *decoder) step(n *yaml.Node) bool {
	if !d.shared {
		return d.goesOn() // countValues has counted n.
	}
	return d.charge(n.Line, 1+len(n.Value)/bytesPerValue)
}

// countItem counts a mapping in a list, and reports whether the walk may go on.
func (d *decoder) countItem(item *yaml.Node) bool {
	if d.items++; d.items > maxItems {
		d.end(item.Line, fmt.Sprintf("the lists have more than %d entries: split the file", maxItems))
	}
	if d.shared || item.Kind == yaml.AliasNode { // No part of the tree is freed for this struct.
		return d.charge(item.Line, 2)
	}
	return d.goesOn()
}

// end stops the walk at a bound.
func (d *decoder) end(line int, why string) {
	if !d.ended {
		d.note(Wrong, line, "", why)
	}
	d.ended = true
}

func (d *decoder) goesOn() bool { return !d.ended && len(d.Findings) < maxFindings }

// enter resolves an alias. Until leave is called, d.shared says whether an alias can lead to the node.
func (d *decoder) enter(n *yaml.Node) (_ *yaml.Node, leave func()) {
	was := d.shared
	n = resolve(n)
	d.shared = was || n.Anchor != ""
	return n, func() { d.shared = was }
}
