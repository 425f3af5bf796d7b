package check

import (
	"bytes"
	"fmt"
	"slices"
)

// Copies checks G1: an answer claims no more copies than there are disks that have synced the body.
type Copies struct {
	open []*Body
}

// Body is the body of a publish that is not answered yet.
type Body struct {
	// A disk has the body if a synced page has either half of the mark: a page boundary cuts at most one. Random
	// bytes also stay as they are in a compressed block.
	mark  []byte
	disks []string
}

// Sending takes a mark of at least 24 random bytes, which the body contains.
func (c *Copies) Sending(mark []byte) *Body {
	b := &Body{mark: mark}
	c.open = append(c.open, b)
	return b
}

// Synced takes a page that has become durable on a disk.
func (c *Copies) Synced(disk string, page []byte) {
	for _, b := range c.open {
		half := len(b.mark) / 2
		if !slices.Contains(b.disks, disk) &&
			(bytes.Contains(page, b.mark[:half]) || bytes.Contains(page, b.mark[half:])) {
			b.disks = append(b.disks, disk)
		}
	}
}

// Answered takes the number of copies that the answer promises, which is 0 for a refusal.
func (c *Copies) Answered(b *Body, promised int) error {
	c.open = slices.DeleteFunc(c.open, func(other *Body) bool { return other == b })
	if len(b.disks) < promised {
		return fmt.Errorf("the answer promises %d copies, and only the disks %v have synced the body", promised, b.disks)
	}
	return nil
}
