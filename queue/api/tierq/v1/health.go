package tierqv1

// The values of Host.health.
const (
	HealthHealthy = "healthy"
	HealthSlow    = "slow"
	HealthStalled = "stalled"
	HealthCutOff  = "cut-off"
	HealthGone    = "gone"
)

// The values of Host.health_cause.
const (
	CauseDisk   = "disk"
	CauseEngine = "engine"
	CauseLinks  = "links"
)

// Runs says whether some host hears the host. If the host that answers has an older version, only its own view counts.
func (x *Host) Runs() bool {
	return x.GetAlive() || x.GetHealth() != "" && x.GetHealth() != HealthGone
}

// Stalled says whether the host runs, while its disk or its Raft engine stands still.
func (x *Host) Stalled() bool { return x.GetHealth() == HealthStalled }

// Works says whether the host runs, and is not stalled.
func (x *Host) Works() bool { return x.Runs() && !x.Stalled() }
