//go:build linux

package drill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// cellWithin bounds each cell of the table. Commands give up by themselves after 10 s or 60 s, so the bound finds
// those that wait for a silent host.
const cellWithin = 30 * time.Second

// telling runs the rows of one story at one point.
type telling struct {
	program string
	api     string // of a host that is not in trouble
	down    bool
	vars    map[string]string
}

// cell runs a row, and returns whether the row was refused, or what is wrong with the answer.
func (s *telling) cell(row *outageRow) (refused bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), cellWithin)
	defer cancel()
	answer, refused, err := s.ask(ctx, runbook.Expand(row.line, s.vars))
	if err == nil {
		err = s.judge(row, answer, refused)
	}
	if err != nil {
		return refused, fmt.Errorf("%s: %w\n%s", runbook.Expand(row.line, s.vars), err, answer)
	}
	return refused, nil
}

func (s *telling) judge(row *outageRow, answer string, refused bool) error {
	switch must := row.notes["refused"]; {
	case must != "" && !refused:
		return errors.New("was not refused")
	case must != "":
		return s.match(must, answer)
	case refused && row.notes["or"] == "":
		return errors.New("was refused")
	case refused:
		return s.match(row.notes["or"], answer)
	case s.down:
		return errors.Join(s.match(row.notes["shows"], answer), s.match(row.notes["names"], answer))
	}
	return s.match(row.notes["shows"], answer)
}

// match looks for a pattern, and keeps its named groups as variables.
func (s *telling) match(pattern, answer string) error {
	re := regexp.MustCompile(runbook.Expand(pattern, s.vars))
	found := re.FindStringSubmatch(answer)
	if found == nil {
		return fmt.Errorf("the answer lacks %s", re)
	}
	for i, name := range re.SubexpNames() {
		if name != "" {
			s.vars[name] = found[i]
		}
	}
	return nil
}

func (s *telling) ask(ctx context.Context, line string) (answer string, refused bool, err error) {
	kind, rest, _ := strings.Cut(line, " ")
	name, body, _ := strings.Cut(rest, " ")
	switch kind {
	case "call":
		return s.post(ctx, "/tierq.v1."+name, http.Header{"Content-Type": {"application/json"}}, body)
	case "http":
		return s.post(ctx, "/v1/queues/"+name, http.Header{}, body)
	case "sqs":
		return s.post(ctx, "/", sqsuser.Header(name), body)
	}
	cmd := exec.CommandContext(ctx, s.program, strings.Fields(rest)...)
	cmd.Env = append(os.Environ(), "TIERQ_ADDR="+s.vars["TIERQ_ADDR"], "TIERQ_ADMIN="+s.vars["TIERQ_ADMIN"])
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err = cmd.Run()
	if cmd.ProcessState.ExitCode() == rig.ExitRefused {
		refused, err = true, nil
	}
	return stdout.String() + stderr.String(), refused, errors.Join(ctx.Err(), err)
}

func (s *telling) post(ctx context.Context, path string, header http.Header, body string) (string, bool, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.api+path, strings.NewReader(body))
	if err != nil {
		return "", false, err
	}
	req.Header, req.Close = header, true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", false, err
	}
	defer func() { _ = res.Body.Close() }()
	answer, err := io.ReadAll(res.Body)
	return string(answer), res.StatusCode >= http.StatusMultipleChoices, err
}
