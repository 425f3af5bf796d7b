package runbook

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// exitRefused is the exit status of a command that sees trouble. Its rows still count.
const exitRefused = 4

// Expectation is the state that a comment behind a command says to wait for. The zero value expects only success.
type Expectation struct {
	Text  string // as the page has it, without the kind
	Kind  string // every row, some row, no row, every value, exit
	cells [][2]string
	sign  string // of every value: < or >
	bound float64
	exit  int
}

var (
	expectationLine = regexp.MustCompile(`^(every row|some row|no row|every value|exit):? (.+)$`)
	cellLine        = regexp.MustCompile(`^([A-Z_]+) (.+)$`)
	valueLine       = regexp.MustCompile(`^([<>]) (\d+)$`)
)

func parseExpectation(comment string) (Expectation, error) {
	m := expectationLine.FindStringSubmatch(comment)
	if m == nil {
		return Expectation{}, fmt.Errorf("%q is nothing that can be expected", comment)
	}
	e := Expectation{Text: comment, Kind: m[1]}
	switch e.Kind {
	case "exit":
		var err error
		e.exit, err = strconv.Atoi(m[2])
		return e, err
	case "every value":
		v := valueLine.FindStringSubmatch(m[2])
		if v == nil {
			return e, fmt.Errorf("%q: a value is above (>) or below (<) a number", comment)
		}
		e.sign = v[1]
		var err error
		e.bound, err = strconv.ParseFloat(v[2], 64)
		return e, err
	}
	for part := range strings.SplitSeq(m[2], ", ") {
		c := cellLine.FindStringSubmatch(part)
		if c == nil {
			return e, fmt.Errorf("%q: a row is told by COLUMN VALUE", comment)
		}
		e.cells = append(e.cells, [2]string{c[1], c[2]})
	}
	return e, nil
}

// Check returns an error unless a command's exit status and output are as expected. The expected values may name
// variables of vars.
func (e Expectation) Check(exit int, stdout string, vars map[string]string) error {
	if rows := strings.HasSuffix(e.Kind, "row"); e.Kind != "exit" && exit != 0 && (!rows || exit != exitRefused) ||
		e.Kind == "exit" && exit != e.exit {
		return fmt.Errorf("exit %d", exit)
	}
	switch e.Kind {
	case "", "exit":
		return nil
	case "every value":
		return e.checkValues(stdout)
	}
	rows, err := e.rows(stdout)
	if err != nil {
		return err
	}
	matching := 0
	for _, row := range rows {
		if !slices.ContainsFunc(e.cells, func(c [2]string) bool { return row[c[0]] != Expand(c[1], vars) }) {
			matching++
		}
	}
	switch {
	case e.Kind == "every row" && (matching != len(rows) || len(rows) == 0),
		e.Kind == "some row" && matching == 0,
		e.Kind == "no row" && matching > 0:
		return fmt.Errorf("%d of %d rows are so", matching, len(rows))
	}
	return nil
}

func (e Expectation) checkValues(stdout string) error {
	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	for _, line := range lines {
		words := strings.Fields(line)
		if len(words) == 0 {
			return fmt.Errorf("nothing was printed")
		}
		v, err := strconv.ParseFloat(words[len(words)-1], 64)
		if err != nil {
			return err
		}
		if e.sign == "<" && v >= e.bound || e.sign == ">" && v <= e.bound {
			return fmt.Errorf("%v is not %s %v", v, e.sign, e.bound)
		}
	}
	return nil
}

// rows returns the rows of the printed table that has the columns which are expected.
func (e Expectation) rows(stdout string) ([]map[string]string, error) {
	for text := range strings.SplitSeq(stdout, "\n\n") {
		lines := strings.Split(strings.Trim(text, "\n"), "\n")
		columns := strings.Fields(lines[0])
		if slices.ContainsFunc(e.cells, func(c [2]string) bool { return !slices.Contains(columns, c[0]) }) {
			continue
		}
		var rows []map[string]string
		for _, line := range lines[1:] {
			rows = append(rows, cellsOf(lines[0], line))
		}
		return rows, nil
	}
	return nil, fmt.Errorf("no table has the columns of %q", e.Text)
}

// cellsOf cuts a line of a table where the names of its columns begin.
func cellsOf(header, line string) map[string]string {
	row := map[string]string{}
	starts := regexp.MustCompile(`\S+`).FindAllStringIndex(header, -1)
	runes := []rune(line)
	for i, s := range starts {
		end := len(runes)
		if i+1 < len(starts) {
			end = min(end, starts[i+1][0])
		}
		if s[0] < end {
			row[header[s[0]:s[1]]] = strings.TrimSpace(string(runes[s[0]:end]))
		}
	}
	return row
}

// Expand replaces the variables in a text by their values.
func Expand(s string, vars map[string]string) string {
	return os.Expand(s, func(name string) string { return vars[name] })
}
