package work

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func shell(script string, out io.Writer) *Command {
	return &Command{Args: []string{"sh", "-c", script}, HoldFor: 10 * time.Second, Stdout: out, Stderr: out}
}

func TestExitStatuses(t *testing.T) {
	for script, want := range map[string]string{
		"echo fine >&2":                          "ack",
		"exit 75":                                "hold key 10s",
		"echo no such user >&2; exit 65":         "reject: exit status 65: no such user",
		"echo out; exit 1":                       "nack: exit status 1",
		`printf 'a\n\033\377b' >&2; exit 2`:      "nack: exit status 2: a b",
		"kill -9 $$":                             "nack: signal: killed",
		"printf '%0100000d end\n' 0 >&2; exit 3": "nack: exit status 3: " + strings.Repeat("0", 181) + " end",
	} {
		require.Equal(t, want, describe(shell(script, io.Discard).run(t.Context(), someJob())), script)
	}
}

func TestTheDetailIsTheEndOfStderr(t *testing.T) {
	f := shell("printf '%0100000d\\nend\\n' 0 >&2; exit 127", io.Discard).run(t.Context(), someJob()).(*failure)
	require.Equal(t, strings.Repeat("0", 8<<10-5)+"\nend\n", f.detail)
	require.NotEmpty(t, f.advice)
}

func TestACommandGetsTheBodyByteForByte(t *testing.T) {
	for _, script := range []string{"cat", "cat >&2"} {
		var out output
		require.NoError(t, shell(script, &out).run(t.Context(), someJob()))
		require.Equal(t, string(someJob().Body), out.String())
	}
}

func TestACommandNeedNotReadItsBody(t *testing.T) {
	d := someJob()
	d.Body = make([]byte, 1<<20)
	require.NoError(t, shell("true", io.Discard).run(t.Context(), d))
}

func TestACommandGetsTheFactsButNoToken(t *testing.T) {
	for _, name := range []string{"TIERQ_TOKEN", "TIERQ_TOKEN_FILE", "TIERQ_JOB_HEADERS_OMITTED", "TIERQ_TENANT"} {
		t.Setenv(name, "inherited")
	}
	var out output
	require.NoError(t, shell("env", &out).run(t.Context(), someJob("kind", "a b")))
	require.ElementsMatch(t, []string{
		"TIERQ_JOB_ID=q/2/17", "TIERQ_JOB_ATTEMPT=3", "TIERQ_JOB_KEY=a%00%0D%0A%20%C3%A9%25%2B", "TIERQ_JOB_KIND=a%20b",
		`TIERQ_JOB_HEADERS={"kind":"a%20b"}`, "TIERQ_TENANT=inherited", "TIERQ_JOB_IDEMPOTENCY_KEY=q/2/17@1234",
	}, regexp.MustCompile(`(?m)^TIERQ_(JOB|TOKEN|TENANT).*`).FindAllString(out.String(), -1))
}

func TestACommandThatCannotStartUsesNoAttempt(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		f, c := newFixture(t), &Command{Args: []string{fileWith(t, "#!/no/such/interpreter\n")}}
		require.NoError(t, c.Check())
		f.send("a", "b", "c")
		require.ErrorContains(t, f.runner(c, 2).Run(t.Context(), f.Client), "cannot start the command")
		require.ElementsMatch(t, []string{"a", "b", "c"}, f.ready())
	})
}
