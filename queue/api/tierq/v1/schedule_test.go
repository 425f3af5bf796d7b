package tierqv1

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCanonicalRespellsOnlyWhatOlderHostsRefuse(t *testing.T) {
	for typed, want := range map[string]string{
		"*/60 * * * *": "0 * * * *", " 0  */24 * * *": "0 0 * * *", "0/60 0-23/24 1 */12 *": "0 0 1 1 *",
		"*/24 */12 */12 * *": "*/24 */12 */12 * *", "*/60 *": "*/60 *", "@daily": "@daily", "": "",
	} {
		require.Equal(t, want, (&ScheduleSpec{Cron: typed}).Canonical().Cron)
	}
	for typed, want := range map[string]string{
		"": "UTC", "utc": "UTC", "Utc": "UTC", "gmt": "GMT", "etc/utc": "Etc/UTC", "us/eastern": "US/Eastern",
		"america/new_york": "America/New_York", "america/port-au-prince": "America/Port-au-Prince",
		"Antarctica/McMurdo": "Antarctica/McMurdo", "EST": "EST", "local": "local",
	} {
		require.Equal(t, want, (&ScheduleSpec{Zone: typed}).Canonical().Zone)
	}
}
