package timetable_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/timetable"
)

// three returns the next three times.
func three(table *timetable.Timetable, after int64, format string) string {
	var texts []string
	for range 3 {
		after = table.Next(after)
		texts = append(texts, time.Unix(after, 0).In(table.Zone()).Format(format))
	}
	return strings.Join(texts, " ")
}

func TestCrontabAndLegacyRules(t *testing.T) {
	const (
		zone           = "Europe/Berlin"
		friday         = "2027-01-01 00:00 +0100"
		spring, autumn = "2027-03-28 01:00 +0100", "2027-10-31 01:00 +0200"
	)
	for _, c := range []struct{ cron, after, format, crontab, legacy string }{
		{"1 1 1-7 * */7", friday, "Jan2", "Jan3 Feb7 Mar7", "Jan1 Jan2 Jan3"},
		{"0 9 */2 * mon", friday, "Jan2", "Jan11 Jan25 Feb1", "Jan1 Jan3 Jan4"},
		{"0 9 1-31/2 * mon", friday, "Jan2", "Jan1 Jan3 Jan4", "Jan1 Jan3 Jan4"},
		{"0 9 */2 * *", friday, "Jan2", "Jan1 Jan3 Jan5", "Jan1 Jan3 Jan5"},
		{"0 9 1,* * mon", friday, "Jan2", "Jan1 Jan2 Jan3", "Jan4 Jan11 Jan18"},
		{"0 9 */100,1-7 * mon", friday, "Jan2", "Jan4 Feb1 Mar1", "refused"},
		{"0 9 L * */7", friday, "Jan2", "Jan31 Feb28 Oct31", "Jan3 Jan10 Jan17"},
		{"0 9 29 2 */7", friday, "2006", "2032 2060 2088", "2027 2027 2027"},
		{"0 9 30 2 */7", friday, "Jan2", "refused", "Feb7 Feb14 Feb21"},
		{"0 9 * * sat-mon/2", friday, "Mon", "Sat Mon Sat", "Sat Sun Sat"},
		{"0 9 * * 5-7/2", friday, "Mon", "Fri Sun Fri", "Fri Sun Fri"},
		{"0 9 * * fri-sun", friday, "Mon", "Fri Sat Sun", "Fri Sat Sun"},
		{"5-10/10 */24 * jan-mar/3 *", friday, "2.15:04", "1.00:05 2.00:05 3.00:05", "refused"},
		{"0 */2 * * *", spring, "15", "04 06 08", "03 04 06"},
		{"0 */2 * * *", autumn, "15", "02 02 04", "02 04 06"},
		{"*/30 2 * * *", autumn, "2.15:04", "31.02:00 31.02:30 31.02:00", "31.02:00 31.02:30 1.02:00"},
		{"0 0-23 * * *", autumn, "15", "02 03 04", "02 02 03"},
		{"*/15 9-17 * * *", autumn, "15:04", "09:00 09:15 09:30", "09:00 09:15 09:30"},
	} {
		times := func(table *timetable.Timetable, err error) string {
			if err != nil {
				return "refused"
			}
			return three(table, at(t, c.after), c.format)
		}
		assert.Equal(t, c.crontab, times(timetable.New(c.cron, 0, zone)), c.cron)
		assert.Equal(t, c.legacy, times(timetable.NewLegacy(c.cron, 0, zone)), c.cron)
		assert.Equal(t, c.crontab != c.legacy, timetable.LegacyDiffers(c.cron, zone), c.cron)
		if c.legacy != "refused" {
			assert.Equal(t, c.legacy, times(timetable.New(timetable.Respell(c.cron, zone), 0, zone)), c.cron)
		}
	}
	require.False(t, timetable.LegacyDiffers("0 */2 * * *", "UTC"))
}

// FuzzLegacy: a respelled expression keeps its legacy times, and so does one that is said not to differ.
func FuzzLegacy(f *testing.F) {
	for _, seed := range []string{"@hourly", "*/30 */2 */2 * 6-1/2", "0 0-23 ? * */2", "0 2 1,* * 1,*", "0 1 *,L * 1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, expression string) {
		const zone = "Europe/Berlin"
		legacy, err := timetable.NewLegacy(expression, 0, zone)
		if err != nil {
			return
		}
		if timetable.LegacyDiffers(expression, zone) {
			expression = timetable.Respell(expression, zone)
			require.False(t, timetable.LegacyDiffers(expression, zone), expression)
		}
		crontab, err := timetable.New(expression, 0, zone)
		require.NoError(t, err)
		for i, next := 0, at(t, "2027-10-31 01:50 +0200"); i < 100; i, next = i+1, legacy.Next(next) {
			require.Equal(t, legacy.Next(next), crontab.Next(next), expression)
		}
	})
}
