package timetable_test

import (
	"archive/zip"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/internal/timetable"
)

const layout = "2006-01-02 15:04 -0700"

func at(t *testing.T, text string) int64 {
	t.Helper()
	moment, err := time.Parse(layout, text)
	require.NoError(t, err)
	return moment.Unix()
}

func TestNext(t *testing.T) {
	for _, c := range []struct{ cron, zone, after, want string }{
		{"@daily", "", "2027-01-01 00:00 +0000", "2027-01-02 00:00 +0000"},
		{"@Weekly", "Asia/Tokyo", "2027-01-01 00:00 +0900", "2027-01-03 00:00 +0900"},
		{" 0  9 * * 7 ", "UTC", "2027-01-01 00:00 +0000", "2027-01-03 09:00 +0000"},
		{"0 9 * FEB Mon-Fri", "", "2027-01-01 00:00 +0000", "2027-02-01 09:00 +0000"},
		{"0 9 * july sunday,Wednesday", "", "2027-01-01 00:00 +0000", "2027-07-04 09:00 +0000, 2027-07-07 09:00 +0000"},
		{"0 0 13 * fri", "", "2027-01-07 00:00 +0000", "2027-01-08 00:00 +0000, 2027-01-13 00:00 +0000"},
		{"0 0 29 2 *", "Europe/Berlin", "2096-03-01 00:00 +0100", "2104-02-29 00:00 +0100"},
		{"0 12 * * *", "Europe/Berlin", "2040-12-31 06:00 +0100", "2040-12-31 12:00 +0100, 2041-01-01 12:00 +0100"},
		{"0 0 L * *", "", "2028-01-01 00:00 +0000", "2028-01-31 00:00 +0000, 2028-02-29 00:00 +0000"},
		{"0 9 15,l * ?", "Asia/Tokyo", "2027-04-01 00:00 +0900", "2027-04-15 09:00 +0900, 2027-04-30 09:00 +0900"},
		{"0 0 L-1 feb *", "", "2027-01-01 00:00 +0000", "2027-02-27 00:00 +0000, 2028-02-28 00:00 +0000"},
		{"30 2 L * *", "Europe/Berlin", "2027-10-30 00:00 +0200", "2027-10-31 02:30 +0200, 2027-11-30 02:30 +0100"},
		// A skipped time fires at the end of the gap, and a repeated time the first time.
		{"15,30 2 * * *", "Europe/Berlin", "2027-03-28 00:00 +0100", "2027-03-28 03:00 +0200, 2027-03-29 02:15 +0200"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-31 00:00 +0200", "2027-10-31 02:30 +0200, 2027-11-01 02:30 +0100"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-31 02:10 +0100", "2027-11-01 02:30 +0100"},
		// With every hour, the schedule follows real time.
		{"30 * * * *", "Europe/Berlin", "2027-03-28 01:00 +0100", "2027-03-28 01:30 +0100, 2027-03-28 03:30 +0200"},
		{"@hourly", "Europe/Berlin", "2027-10-31 01:30 +0200", "2027-10-31 02:00 +0200, 2027-10-31 02:00 +0100"},
	} {
		table, err := timetable.New(c.cron, 0, c.zone)
		require.NoError(t, err)
		var got []string
		for next := at(t, c.after); len(got) <= strings.Count(c.want, ","); {
			next = table.Next(next)
			got = append(got, time.Unix(next, 0).In(table.Zone()).Format(layout))
		}
		require.Equal(t, c.want, strings.Join(got, ", "), c.cron)
		require.Equal(t, regexp.MustCompile(`(?i)\bL\b`).MatchString(c.cron), timetable.HasLastDay(c.cron), c.cron)
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		cron  string
		every uint64
		zone  string
		want  string
	}{
		{"", 0, "", "cron, every: give exactly one"},
		{"@daily", 1000, "", "cron, every: give exactly one"},
		{"", 1500, "", "every: 1500 ms: use whole seconds"},
		{"0  25 * * *", 0, "", "character 4, the hour: use 0 to 23"},
		{"0 0 * * mo", 0, "", "character 9, the day of week"},
		{", 0 * * *", 0, "", "character 1, the minute"},
		{"*/90 * * * *", 0, "", "character 1, the minute"},
		{"0 0 LW * *", 0, "", "character 5, the day of month"},
		{"0 0 0 * * *", 0, "", "6 fields: write five"},
		{" ", 0, "", "0 fields"},
		{"0 0 30 feb *", 0, "", "never fires"},
		{"@reboot", 0, "", "use @hourly"},
		{"@every 5m", 0, "", "as every"},
		{"CRON_TZ=UTC 0 0 * * *", 0, "", "as zone"},
		{"@daily", 0, "Berlin", `zone: "Berlin"`},
		{"@daily", 0, "Local", `zone: "Local"`},
		{"", 1000, "localtime", `zone: "localtime"`},
	} {
		_, err := timetable.New(c.cron, c.every, c.zone)
		require.ErrorContains(t, err, c.want)
		require.ErrorContains(t, err, "such as")
	}
}

func TestDue(t *testing.T) {
	const now = 1_800_000_000
	table, err := timetable.New("", 30_000, "")
	require.NoError(t, err)
	require.Empty(t, table.Due(now, now+29, 1))
	require.Empty(t, table.Due(now+100, now, 1))
	require.Equal(t, []int64{now - 60, now - 30, now}, table.Due(0, now, 0))
	require.Equal(t, []int64{now - 90, now - 60, now - 30, now}, table.Due(0, now, 1))
	require.Equal(t, []int64{now - 120, now - 90, now - 60, now - 30, now}, table.Due(now-150, now, 1000))
	all := table.Due(0, now, 1000)
	require.Equal(t, []int64{1003, now - 1002*30}, []int64{int64(len(all)), all[0]})

	table, err = timetable.New("@yearly", 0, "")
	require.NoError(t, err)
	require.Equal(t, []int64{at(t, "2027-01-01 00:00 +0000")}, table.Due(0, now, 1))
}

func zones(t *testing.T) (names []string) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)
	database, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	require.NoError(t, err)
	defer database.Close()
	for _, file := range database.File {
		names = append(names, file.Name)
	}
	return names
}

// A daily time at or near each clock change of 2027 fires once on each day of that year, in every zone.
func TestDailyTimesInEveryZone(t *testing.T) {
	names, tried := zones(t), 0
	require.Greater(t, len(names), 400)
	for i, name := range names {
		if testtier.Quick() && i%20 != 0 {
			continue
		}
		zone, err := timetable.LoadZone(name)
		require.NoError(t, err)
		begin, end := time.Date(2027, 1, 1, 0, 0, 0, 0, zone), time.Date(2028, 1, 1, 0, 0, 0, 0, zone)
		expressions := map[string]bool{"0 0 * * *": true}
		for _, change := begin.ZoneBounds(); !change.IsZero() && change.Before(end); _, change = change.ZoneBounds() {
			for _, minutes := range []time.Duration{-61, -60, -30, -15, -1, 0, 30} {
				hour, minute, _ := time.Date(1, 1, 2, change.Hour(), change.Minute(), 0, 0, time.UTC).
					Add(minutes * time.Minute).Clock()
				expressions[fmt.Sprintf("%d %d * * *", minute, hour)] = true
			}
		}
		for expression := range expressions {
			table, err := timetable.New(expression, 0, name)
			require.NoError(t, err)
			fired, last := 0, begin.Unix()-1
			for next := table.Next(last); next < end.Unix(); last, next = next, table.Next(next) {
				if fired++; fired > 1 && (next-last < 22*3600 || next-last > 26*3600) {
					t.Fatalf("%s in %s fires at %d and %d", expression, name, last, next)
				}
			}
			require.Equal(t, 365, fired, "%s in %s", expression, name)
			tried++
		}
	}
	t.Logf("%d daily times in %d zones fire 365 times each", tried, len(names))
}

// FuzzNew: an expression is refused, or its times rise.
func FuzzNew(f *testing.F) {
	for _, seed := range []string{
		"@daily", "*/5 1-3,22-2 ? jan-march 5-7", "\xff * * * İ", "0 0 31 2,4 *", "0 0 1,L * *",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, expression string) {
		if table, err := timetable.New(expression, 0, "Australia/Lord_Howe"); err == nil {
			require.Greater(t, table.Next(1_800_000_000), int64(1_800_000_000))
		}
	})
}

// Two zones stand for one zone in two databases.
func TestAWallTimeFiresOnceWithAnotherDatabase(t *testing.T) {
	for _, c := range []struct{ cron, fired, zone, want string }{
		{"0 9,10 * * *", "2027-01-15 09:00 -0700", "Etc/GMT+7", "15.10:00:00 16.09:00:00 16.10:00:00"},
		{"0 9,10 * * *", "2027-01-15 09:00 -0700", "Etc/GMT+8", "15.10:00:00 16.09:00:00 16.10:00:00"},
		{"0 9,10 * * *", "2027-01-15 09:00 -0700", "Etc/GMT+6", "15.10:00:01 16.09:00:00 16.10:00:00"},
		{"0 9 * * *", "2027-01-15 09:00 -0700", "Etc/GMT+6", "16.09:00:00 17.09:00:00 18.09:00:00"},
		{"* * * * *", "2027-01-15 09:00 -0700", "Etc/GMT+8", "15.08:01:00 15.08:02:00 15.08:03:00"},
		{"@hourly", "2027-01-15 09:00 +0600", "Asia/Kolkata", "15.10:00:00 15.11:00:00 15.12:00:00"},
		// Only one of the databases changes the clocks in that night.
		{"30 2,3 * * *", "2027-03-28 02:30 +0200", "Europe/Berlin", "28.03:30:00 29.02:30:00 29.03:30:00"},
		{"30 2 * * *", "2027-03-28 02:30 +0100", "Europe/Berlin", "29.02:30:00 30.02:30:00 31.02:30:00"},
		{"0 3 * * *", "2027-10-31 03:00 +0200", "Europe/Berlin", "1.03:00:00 2.03:00:00 3.03:00:00"},
	} {
		table, err := timetable.New(c.cron, 0, c.zone)
		require.NoError(t, err)
		fired, wall := at(t, c.fired), at(t, c.fired[:len(c.fired)-5]+"+0000")
		require.Equal(t, c.want, three(table.Since(fired, wall), fired, "2.15:04:05"), "%+v", c)
	}
}
