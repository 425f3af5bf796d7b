package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/testtier"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// openFilesEnv makes the test binary run as the program, under this limit of open files.
const openFilesEnv = "TIERQ_TEST_OPEN_FILES"

func init() {
	limit, err := strconv.ParseUint(os.Getenv(openFilesEnv), 10, 64)
	if err != nil {
		return
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: limit, Max: limit}); err != nil {
		panic(err)
	}
	go func() { // The process must not outlive its test.
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	main()
}

// devProcess is `tierq dev` in a process of its own.
type devProcess struct {
	*testing.T
	api, admin, logFile string
}

func startDev(t *testing.T, openFiles int) *devProcess {
	testtier.Integration(t, "processes")
	t.Parallel()
	d := &devProcess{T: t, api: freeport.For(t), admin: freeport.For(t), logFile: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(d.logFile)
	require.NoError(t, err)
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "dev", "--dir", t.TempDir(), "--api", d.api, "--admin", d.admin)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), fmt.Sprint(openFilesEnv, "=", openFiles)), log, log
	_, err = cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		if _ = cmd.Wait(); t.Failed() {
			t.Log(d.log())
		}
	})
	d.await("Ctrl-C", d.log)
	return d
}

func (d *devProcess) log() string {
	text, _ := os.ReadFile(d.logFile)
	return string(text)
}

// await waits until look returns a text that matches pattern.
func (d *devProcess) await(pattern string, look func() string) {
	d.Helper()
	require.EventuallyWithT(d, func(t *assert.CollectT) { assert.Regexp(t, pattern, look()) },
		time.Minute, 50*time.Millisecond)
}

func (d *devProcess) args(line string) []string {
	return append([]string{"--addr", d.api, "--timeout", "1m"}, strings.Fields(line)...)
}

// output returns a function that runs a command line and returns all that it prints.
func (d *devProcess) output(line string) func() string {
	return func() string {
		var out, errs bytes.Buffer
		run(d.Context(), d.args(line), strings.NewReader(""), &out, &errs)
		return out.String() + errs.String()
	}
}

func (d *devProcess) ok(line, stdin string) {
	d.Helper()
	var errs bytes.Buffer
	require.Equal(d, exitOK, run(d.Context(), d.args(line), strings.NewReader(stdin), io.Discard, &errs), &errs)
}

// get returns the answer to a request on a new connection, or the error's text.
func (d *devProcess) get(url string) func() string {
	return func() string {
		c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
		res, err := c.Get("http://" + url)
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return res.Status + string(body)
	}
}

func TestClientsCannotUseUpOpenFiles(t *testing.T) {
	d := startDev(t, 256)
	d.ok("queue create q", "")
	// The producer keeps its one connection, wherever the leader is and however slow the machine.
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	publish := func() string {
		res, err := (&http.Client{Transport: transport}).Post("http://"+d.api+"/tierq.v1.QueueService/Publish",
			"application/json", strings.NewReader(`{"queue":"q","messages":[{"body":"`+strings.Repeat("A", 1<<20)+`"}]}`))
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return string(body)
	}
	d.await(`"address"`, publish)

	var waiting []net.Conn
	for range 300 {
		c, err := net.Dial("tcp", d.api)
		require.NoError(t, err)
		defer c.Close()
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: tierq\r\n\r\n") // The host may have closed it already.
		waiting = append(waiting, c)
	}
	for range 8 { // The log needs several new segments for these.
		d.await(`"address"`, publish)
	}
	d.await(`tierq_connections_refused_total [1-9]`, d.get(d.admin+"/metrics"))
	var late []*client.Client // A client that still finds room keeps it.
	d.await(`ulimit -n`, func() string {
		c, err := client.New(client.Options{Addrs: []string{d.api}, CallTimeout: time.Second})
		if err == nil {
			late = append(late, c)
			_, err = c.FleetStatus(t.Context())
		}
		return fmt.Sprint(err)
	})
	require.NotContains(t, d.log(), "too many open files")
	require.Contains(t, d.log(), "open-files-low")
	require.Contains(t, d.log(), "connections-refused")

	for _, c := range late {
		require.NoError(t, c.Close(t.Context()))
	}
	for _, c := range waiting {
		require.NoError(t, c.Close())
	}
	transport.CloseIdleConnections()
	d.await(`open-files +warn +host 2 +its limit of 256 open files .* at least 2048`, d.output("doctor"))
	d.await(`tierq_api_connections 0\n`, d.get(d.admin+"/metrics"))
}

// firstComplaint returns the first line that a command prints on stderr, calls then, and waits for the command.
func (d *devProcess) firstComplaint(line string, then func()) (complaint string, exit int) {
	r, w := io.Pipe()
	go func() {
		exit = run(d.Context(), d.args(line), strings.NewReader("x\n"), io.Discard, w)
		_ = w.Close()
	}()
	complaint, _ = bufio.NewReader(r).ReadString('\n')
	then()
	_, _ = io.Copy(io.Discard, r)
	return complaint, exit
}

func TestFullQueueSaysWhatFillsIt(t *testing.T) {
	d := startDev(t, 1024)
	d.ok("queue create shop --max-messages 5", "")
	d.ok("group create shop w --max-attempts 1 --lease 10ms", "")
	d.ok("send shop --lines", "1\n2\n3\n4\n5\n")
	d.await(`limits +warn +shop/0 .*5 of 5 messages; group w is 5 messages behind`, d.output("doctor"))
	d.await(`limits +warn +shop/0 .*group w has 5 dead letters`, func() string {
		return d.output("receive shop --group w --max 5 --wait 10ms")() + d.output("doctor")()
	})
	for i, send := range []string{"send shop x", "send shop --lines", "send shop --lines --atomic"} {
		complaint, exit := d.firstComplaint(send, func() {
			d.ok(fmt.Sprint("queue configure shop --max-messages ", 6+i), "")
		})
		require.Regexp(t, `waiting up to 1m0s .*QUEUE_FULL: .*group w has 5 dead letters`, complaint)
		require.Equal(t, exitOK, exit, "the send goes on when there is room")
	}
	d.ok("dead purge shop --group w --all", "")
	d.await("false", func() string { return fmt.Sprint(strings.Contains(d.output("doctor")(), "nearly full")) })

	d.ok("queue create wide --partitions 2 --max-messages 1", "")
	d.ok("send wide x --partition 1", "")
	d.await(`limits +warn +wide/1 .*the queue has no group`, d.output("doctor wide"))
}

func TestLagCountsEveryPartition(t *testing.T) {
	d := startDev(t, 1024)
	d.ok("queue create q --partitions 5", "")
	for p := range 5 {
		d.ok(fmt.Sprint("send q --lines --atomic --partition ", p), strings.Repeat("m\n", 50))
	}
	c, err := client.New(client.Options{Addrs: []string{d.api}})
	require.NoError(t, err)
	defer c.Close(t.Context())
	lagAfterReceive := func() string {
		_, err := c.Receive(t.Context(), "q", "", client.ReceiveOptions{Partition: new(uint32(3)), Wait: client.NoWait})
		return fmt.Sprint(d.output("group lag q")(), err)
	}
	d.await(`\$default +250 `, lagAfterReceive)
	d.await(`(tierq_group_unfinished\{group="\$default".* 50\n){5}`, d.get(d.admin+"/metrics"))

	_, err = c.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: "q", Name: "half", Partition: new(uint32(0))})
	require.NoError(t, err)
	d.await("group half is in 1 of 5 partitions", d.output("group lag q"))
	d.ok("group create q half", "")
	d.await(`half +250 `, d.output("group lag q"))

	// Earlier versions left the default group in some partitions only.
	d.ok("group delete q $default", "")
	_, err = c.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: "q", Name: "$default", Partition: new(uint32(3))})
	require.NoError(t, err)
	d.await(`\$default +250 `, lagAfterReceive)
}
