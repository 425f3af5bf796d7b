package doctor

// problem is one kind of finding. A check can find several kinds.
type problem uint8

// Failures come first. Within a result, a cause comes before its effects; within a check, the gravest comes first.
const (
	callersOwn problem = iota // noted by Examination.Check
	clockRefused
	noCatalogLeader
	allQuarantined
	replicasFlawed
	replicasUndecided
	quarantineWaits
	quarantineHeals
	digestsDiffer
	noLeader
	groupIncomplete
	homeMisplaced
	inFlightMiscounted
	inFlightOverLimit
	retryingMiscounted
	hostSilent
	clockOff
	hostUnreachable
	apiUnspecified
	connectionsScarce
	fileLimitLow
	moveBlocked
	replicaReplaced
	replicaHeals
	replicaCatchesUp
	quorumQuarantined
	quorumElecting
	quorumReadOnly
	quorumSoft
	quorumUnknown
	oneDisk
	oneReplica
	singleServer
	homeSilent
	nextLossStops
	nextLossReadOnly
	growthStalled
	tenantFull
	quotaScarce
	partitionFull
	deadLetterLoop
	lettersParked
	comparisonOverdue
	digestsUnproven
	problemCount
)

var problems = [problemCount]struct{ check, result string }{
	clockRefused:       {"clock", Fail},
	noCatalogLeader:    {"catalog", Fail},
	allQuarantined:     {"standing", Fail},
	replicasFlawed:     {"standing", Fail},
	replicasUndecided:  {"standing", Fail},
	quarantineWaits:    {"standing", Fail},
	quarantineHeals:    {"standing", Fail},
	digestsDiffer:      {"digests", Fail},
	noLeader:           {"leader", Fail},
	groupIncomplete:    {"everywhere", Fail},
	homeMisplaced:      {"home", Fail},
	inFlightMiscounted: {"in-flight", Fail},
	inFlightOverLimit:  {"limits", Fail},
	retryingMiscounted: {"retrying", Fail},
	hostSilent:         {"hosts", Warn},
	clockOff:           {"clock", Warn},
	hostUnreachable:    {"addresses", Warn},
	apiUnspecified:     {"addresses", Warn},
	connectionsScarce:  {"open-files", Warn},
	fileLimitLow:       {"open-files", Warn},
	moveBlocked:        {"replicas", Warn},
	replicaReplaced:    {"replicas", Warn},
	replicaHeals:       {"catch-up", Warn},
	replicaCatchesUp:   {"catch-up", Warn},
	quorumQuarantined:  {"quorum", Warn},
	quorumElecting:     {"quorum", Warn},
	quorumReadOnly:     {"quorum", Warn},
	quorumSoft:         {"quorum", Warn},
	quorumUnknown:      {"quorum", Warn},
	oneDisk:            {"copies", Warn},
	oneReplica:         {"copies", Warn},
	singleServer:       {"copies", Warn},
	homeSilent:         {"home-alive", Warn},
	nextLossStops:      {"next-loss", Warn},
	nextLossReadOnly:   {"next-loss", Warn},
	growthStalled:      {"growth", Warn},
	tenantFull:         {"tenant-bytes", Warn},
	quotaScarce:        {"tenant-quotas", Warn},
	partitionFull:      {"limits", Warn},
	deadLetterLoop:     {"dead-letter-loop", Warn},
	lettersParked:      {"dead-letters", Warn},
	comparisonOverdue:  {"checkpoints", Warn},
	digestsUnproven:    {"digests", Warn},
}
