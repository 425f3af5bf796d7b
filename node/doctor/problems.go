package doctor

import (
	"github.com/tierq/tierq/internal/advice"
)

// problem is one kind of finding. A check can find several kinds.
type problem uint8

// Failures come first. Within a result, a cause comes before its effects; within a check, the gravest comes first.
const (
	callersOwn problem = iota // noted by Examination.Check
	certificateExpired
	handshakeFails
	diskStalled
	engineStalled
	hostCutOff
	hostsCutApart
	clockRefused
	clocksTied
	noCatalogLeader
	catalogUndecided
	catalogQuarantineWaits
	catalogQuarantineHeals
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
	issuerKeysMissing
	issuerKeysUnusable
	auditLogStalled
	memoryLow
	hostSilent
	hostUnheard
	hostUnjoined
	diskSlow
	hostFar
	linkSlow
	repairBlocked
	repairDue
	repairDone
	repairPaused
	hostWithoutVote
	raftLinkCut
	peerPortCut
	peerPortRelayed
	clockOff
	partitionAhead
	hostUnreachable
	apiUnspecified
	configDoubtful
	fleetTooLarge
	certificateExpiring
	diskRelievable
	diskFilling
	inodesScarce
	issuerKeysStale
	unknownWarning
	connectionsScarce
	fileLimitLow
	moveBlocked
	replicaReplaced
	layoutChanging
	replicaHeals
	replicaCatchesUp
	leaderUnconfirmed
	quorumQuarantined
	quorumElecting
	quorumReadOnly
	quorumSoft
	quorumUnknown
	oneDisk
	oneReplica
	singleServer
	homeSilent
	homeStalled
	homePending
	nextLossBelowQuorum
	nextLossStops
	nextLossReadOnly
	growthStalled
	tenantFull
	quotaScarce
	groupUnused
	groupUnread
	consumerMissing
	jobsUnhandled
	jobsSuspected
	partitionFull
	scheduleStuck
	scheduleSkipping
	scheduleLegacy
	zonesOld
	messagesLost
	messagesUnmatched
	deadLetterLoop
	lettersParked
	lookAheadFull
	standbyBehind
	standbyUncovered
	backupOverdue
	comparisonOverdue
	digestsUnproven
	problemCount
)

// description is what an operator is told of a problem.
type description struct {
	check, result string
	// level is that of the problem's card, if the result is not.
	level string
	// The title for one subject, {it}, and for {n} subjects. A problem of the whole fleet needs no plural.
	one, many string
	// In a command of the remedy, TENANT, QUEUE, PARTITION, GROUP, HOST and FLAGS stand for the names of a finding.
	remedy string
	// witnessRemedy replaces the remedy if all the hosts in question are witnesses.
	witnessRemedy string
	// perReplica makes the title count replicas, of which one subject may have several.
	perReplica bool
}

var problems = [problemCount]description{
	diskStalled: {
		check: "health", result: Fail,
		one:  "the disk of {it} is stalled",
		many: "the disks of {n} hosts are stalled",
		remedy: "The host is running, but its disk writes do not complete, so healthy hosts take over its leaders " +
			"and homes. On its machine, look for a frozen file system, a lost volume or a failing device, until " +
			"`tierq status` calls it healthy; see RB-23 of the runbook.",
	},
	engineStalled: {
		check: "health", result: Fail,
		one:  "the Raft engine of {it} is stalled",
		many: "the Raft engines of {n} hosts are stalled",
		remedy: "The host is running, but applies no log entries, so healthy hosts take over its leaders and homes. " +
			"Check its CPU, its memory and its log, and restart it if `tierq status` still calls it stalled; see " +
			"RB-23 of the runbook.",
	},
	hostCutOff: {
		check: "links", result: Fail,
		one:  "{it} is cut off from the other hosts",
		many: "{n} hosts are cut off from the other hosts",
		remedy: "The host is running, but cannot vote and receives no data. Check its network, its firewall, and " +
			"that its `listen.raft` fits the address that `tierq host list` shows; see RB-24 of the runbook.",
	},
	hostsCutApart: {
		check: "links", result: Fail,
		one:  "{it} do not reach each other",
		many: "{n} pairs of hosts do not reach each other",
		remedy: "Both hosts are running, but cannot replicate to each other, so do not stop or replace any host. Fix " +
			"the route or the firewall between the raft and peer addresses that `tierq host list` shows; see RB-24 " +
			"of the runbook.",
	},
	hostUnheard: {
		check: "hosts", result: Warn,
		one:  "only some hosts hear {it}",
		many: "only some hosts hear {n} hosts",
		remedy: "The host is running, so do not replace it. Fix the route or the firewall between the peer addresses " +
			"that `tierq host list` shows; see RB-24 of the runbook.",
	},
	hostUnjoined: {
		check: "hosts", result: Warn,
		one:  "{it} has not joined the fleet yet",
		many: "{n} hosts have not joined the fleet yet",
		remedy: "The host has no vote until it joins, and it can join only while the catalog has a leader. Start the " +
			"host, or see its log if it runs, until `tierq status` lists it.",
	},
	diskSlow: {
		check: "health", result: Warn,
		one:  "the disk of {it} is slow",
		many: "the disks of {n} hosts are slow",
		remedy: "Healthy hosts take over the leaders and homes of a slow host. On its machine, look for other " +
			"writers, a throttled volume or a failing device, until `tierq status` calls it healthy; see RB-23 of " +
			"the runbook.",
	},
	hostFar: {
		check: "links", result: Warn,
		one:  "the links of {it} are slow",
		many: "the links of {n} hosts are slow",
		remedy: "Healthy hosts take over the leaders and homes of a slow host. Look for lost packets or a saturated " +
			"link at its machine, until `tierq status` calls it healthy; see RB-24 of the runbook.",
	},
	linkSlow: {
		check: "links", result: Warn,
		one:  "the link between {it} is slow",
		many: "{n} links between hosts are slow",
		remedy: "A publish that needs such a link waits for it, or is refused. Look for lost packets or a saturated " +
			"link between the raft addresses that `tierq host list` shows; see RB-24 of the runbook.",
	},
	peerPortRelayed: {
		check: "ports", result: Warn,
		one:  "some hosts reach the peer port of {it} only through a third host",
		many: "some hosts reach the peer ports of {n} hosts only through a third host",
		remedy: "Calls still work, but depend on the third host. Fix the route or the firewall between the peer " +
			"addresses that `tierq host list` shows; see RB-24 of the runbook.",
	},
	homeStalled: {
		check: "home-alive", result: Warn,
		one:  "group {it} has its home on a stalled host",
		many: "{n} groups have their home on a stalled host",
		remedy: "Another host takes over within seconds if the partition has a leader. If none does, see `tierq " +
			"leader get QUEUE` and RB-23 of the runbook.",
	},
	clockRefused: {
		check: "clock", result: Fail,
		one:  "the clock of {it} is refused",
		many: "the clocks of {n} hosts are refused",
		remedy: "The host publishes and delivers nothing. Fix its time service, and compare with `tierq doctor " +
			"--accept-clock HOST`; see RB-17 of the runbook.",
	},
	clocksTied: {
		check: "clock", result: Fail,
		one:  "the clock of {it} is disputed",
		many: "the clocks of {n} hosts differ, and no majority decides",
		remedy: "No message expires early, but delays, expiry and schedules may be late. Fix the time service of the " +
			"wrong host (`timedatectl`), and start the hosts that are down; see RB-17 of the runbook.",
	},
	noCatalogLeader: {
		check: "catalog", result: Fail,
		one: "the catalog has no leader",
		remedy: "Queues, tenants and hosts cannot be changed until a majority of the catalog's hosts elects a " +
			"leader. Start the hosts that `tierq status` shows as not alive, and open the ports that it names; see " +
			"RB-4 of the runbook.",
	},
	allQuarantined: {
		check: "standing", result: Fail,
		one:  "partition {it} has no sound replica",
		many: "{n} partitions have no sound replica",
		remedy: "The partition is unavailable. Read `tierq shard diff QUEUE/PARTITION`, then restore a backup or " +
			"release the least wrong replica; see RB-2 of the runbook.",
	},
	replicasFlawed: {
		check: "standing", result: Fail,
		one:  "partition {it} holds a bad record",
		many: "{n} partitions hold a bad record",
		remedy: "No rebuild helps. Restore a backup with `tierq snapshot restore DIR --queue TENANT/QUEUE " +
			"--replace`, or move the sound messages to a new queue; see RB-2 of the runbook.",
	},
	replicasUndecided: {
		check: "standing", result: Fail,
		one:  "the replicas of {it} disagree",
		many: "the replicas of {n} partitions disagree",
		remedy: "The fleet cannot tell which side is wrong. Compare them with `tierq shard diff QUEUE/PARTITION`, " +
			"and rebuild the wrong side; see RB-2 of the runbook.",
	},
	catalogUndecided: {
		check: "catalog-standing", result: Fail,
		one:  "the replicas of the catalog differ, and none is known to be wrong",
		many: "the replicas of {n} catalogs differ, and none is known to be wrong",
		remedy: "Read `tierq shard diff --catalog`, and decide which side is wrong. RB-30 of the runbook says how to " +
			"rebuild that side.",
	},
	catalogQuarantineWaits: {
		check: "catalog-standing", result: Fail,
		one:  "the catalog's replica on host {it} is quarantined and waits for you",
		many: "{n} quarantined replicas of the catalog wait for you",
		remedy: "Read `tierq shard diff --catalog`, then run `tierq shard rebuild --catalog --host HOST`. See RB-30 " +
			"of the runbook.",
	},
	catalogQuarantineHeals: {
		check: "catalog-standing", result: Fail,
		one:  "the catalog's replica on host {it} is quarantined and will be rebuilt",
		many: "{n} replicas of the catalog are quarantined and will be rebuilt",
		remedy: "The fleet rebuilds them by itself, and `tierq host list --moves` shows the progress. Check the " +
			"host's disk and memory; see RB-30 of the runbook.",
	},
	fleetTooLarge: {
		check: "size", result: Warn,
		one:  "the fleet has more hosts than are supported",
		many: "{n} fleets have more hosts than are supported",
		remedy: "Move queues to a second fleet, or use fewer and larger hosts. " +
			"`tierq host list` shows what each host holds.",
	},
	quarantineWaits: {
		check: "standing", result: Fail, perReplica: true,
		one:  "a quarantined replica of {it} waits for you",
		many: "{n} quarantined replicas wait for you",
		remedy: "Read `tierq shard diff QUEUE/PARTITION`, then run `tierq shard rebuild QUEUE/PARTITION --host " +
			"HOST`. See RB-2 of the runbook.",
	},
	quarantineHeals: {
		check: "standing", result: Fail, perReplica: true,
		one:  "a replica of {it} is quarantined and will be healed",
		many: "{n} replicas are quarantined and will be healed",
		remedy: "The fleet heals them by itself, and `tierq shard watch QUEUE/PARTITION` shows the progress. Check " +
			"the host's disk and memory; see RB-2 of the runbook.",
	},
	digestsDiffer: {
		check: "digests", result: Fail,
		one:    "the replicas of queue {it} differ",
		many:   "the replicas of {n} queues differ",
		remedy: "Run `tierq shard check QUEUE/PARTITION` to find the wrong replica. See RB-2 of the runbook.",
	},
	noLeader: {
		check: "leader", result: Fail,
		one:  "partition {it} has no leader",
		many: "{n} partitions have no leader",
		remedy: "Nothing is published or delivered there until a majority of the replicas elects a leader. Start the " +
			"hosts that `tierq status` shows as not alive, a full host first, and open the ports that it names; see " +
			"RB-4 of the runbook.",
	},
	groupIncomplete: {
		check: "everywhere", result: Fail,
		one:  "group {it} is missing from some partitions",
		many: "{n} groups are missing from some partitions",
		remedy: "The group gets no messages from those partitions. Complete it with `tierq group create QUEUE " +
			"GROUP`, or delete it with `tierq group delete QUEUE GROUP`.",
	},
	homeMisplaced: {
		check: "home", result: Fail,
		one:  "group {it} has no host to deliver from",
		many: "{n} groups have no host to deliver from",
		remedy: "The leader gives such a group a new home within seconds. If it does not, run `tierq group move " +
			"QUEUE GROUP HOST --partition PARTITION`.",
	},
	inFlightMiscounted: {
		check: "in-flight", result: Fail,
		one:    "group {it} counts more messages in flight than it has",
		many:   "{n} groups count more messages in flight than they have",
		remedy: "This should be temporary: run `tierq doctor QUEUE` again, and report a bug if the finding stays.",
	},
	inFlightOverLimit: {
		check: "limits", result: Fail,
		one:  "group {it} has more messages in flight than allowed",
		many: "{n} groups have more messages in flight than allowed",
		remedy: "After a limit was lowered, this ends as consumers settle their messages. Otherwise keep the " +
			"output of `tierq group consumers QUEUE GROUP`, and report a bug.",
	},
	retryingMiscounted: {
		check: "retrying", result: Fail,
		one:    "group {it} counts more retries than unfinished messages",
		many:   "{n} groups count more retries than unfinished messages",
		remedy: "This should be temporary: run `tierq doctor QUEUE` again, and report a bug if the finding stays.",
	},
	hostSilent: {
		check: "hosts", result: Warn,
		one:  "{it} is silent",
		many: "{n} hosts are silent",
		remedy: "On its machine, start a full host with `tierq serve --config " + advice.HostFile + "` and a witness " +
			"with `tierq witness --config " + advice.HostFile + "`; if the host runs, see its log and its network. " +
			"See RB-3 of the runbook, or RB-6 for a witness, or RB-9 if its disk is gone.",
		witnessRemedy: "Start the witness on its machine with `tierq witness --config " + advice.HostFile + "`. " +
			"If it already runs, check its log and its network. See RB-6 of the runbook.",
	},
	repairBlocked: {
		check: "repair", result: Warn,
		one:  "the replicas of {it} cannot all be repaired",
		many: "the replicas of {n} hosts cannot all be repaired",
		remedy: "Start the host, or fix what the finding names. `tierq host list --moves` lists the replicas that " +
			"are due, and usually another host must join; see RB-21 of the runbook.",
	},
	repairDue: {
		check: "repair", result: Warn,
		one:  "the fleet will rebuild the replicas of {it} on other hosts",
		many: "the fleet will rebuild the replicas of {n} hosts on other hosts",
		remedy: "The fleet does this by itself. If the host is away for planned work, run `tierq host pause-repair " +
			"HOST --for 2h`; see RB-21 of the runbook.",
	},
	repairDone: {
		check: "repair", result: Warn,
		one:  "{it} is repaired, and has no replica left",
		many: "{n} hosts are repaired, and have no replica left",
		remedy: "No queue depends on the host. Start the host to have a spare again, or, if it is gone for good, run " +
			"`tierq host remove HOST --lost`; see RB-21 of the runbook.",
	},
	repairPaused: {
		check: "repair", result: Warn,
		one:    "the repair of {it} is paused",
		many:   "the repair of {n} hosts is paused",
		remedy: "The pause ends by itself. After the planned work, run `tierq host pause-repair HOST --cancel`.",
	},
	hostWithoutVote: {
		check: "ports", result: Warn,
		one:  "{it} has no vote",
		many: "{n} hosts have no vote",
		remedy: "The host is running, but Raft does not reach it, so it counts as lost. Make its `listen.raft` fit " +
			"the address that `tierq host list` shows, and open that port both ways; see RB-6 of the runbook.",
	},
	raftLinkCut: {
		check: "ports", result: Warn,
		one:  "some hosts do not reach the Raft port of {it}",
		many: "some hosts do not reach the Raft ports of {n} hosts",
		remedy: "Hosts that do not reach each other cannot vote for each other. Open the Raft ports that `tierq host " +
			"list` shows between all hosts; see RB-24 of the runbook.",
	},
	peerPortCut: {
		check: "ports", result: Warn,
		one:  "some hosts do not reach the peer port of {it}",
		many: "some hosts do not reach the peer ports of {n} hosts",
		remedy: "No third host relays these calls, so no call is forwarded to the host, and the partitions that it " +
			"leads count one copy. Make its `listen.peer` fit the address that `tierq host list` shows, and open " +
			"that port; see RB-24 of the runbook.",
	},
	leaderUnconfirmed: {
		check: "leader", result: Warn,
		one:    "the leader of partition {it} is not confirmed",
		many:   "the leaders of {n} partitions are not confirmed",
		remedy: "Run `tierq doctor` again, at another host. If the finding stays, see RB-4 of the runbook.",
	},
	clockOff: {
		check: "clock", result: Warn,
		one:  "the clock of {it} is off",
		many: "the clocks of {n} hosts are off",
		remedy: "Fix the host's time service (`timedatectl`) before the fleet refuses its clock. See RB-17 of the " +
			"runbook.",
	},
	partitionAhead: {
		check: "clock", result: Warn,
		one:  "the clock of partition {it} is ahead",
		many: "the clocks of {n} partitions are ahead",
		remedy: "Check the hosts' time (`timedatectl`), and wait if it is right: new delays and due times still " +
			"work, but messages show timestamps in the future. If the clock is too far ahead to wait, publish to a " +
			"new queue; see RB-17 of the runbook.",
	},
	hostUnreachable: {
		check: "addresses", result: Warn,
		one:  "other machines cannot reach {it}",
		many: "other machines cannot reach {n} hosts",
		remedy: "Set `raft` and `peer` in the host's file to addresses that the other hosts reach, and bind the " +
			"unspecified ones under `listen`. Check the file with `tierq config check " + advice.HostFile + "`; see " +
			"docs/operate/addresses.md.",
	},
	apiUnspecified: {
		check: "addresses", result: Warn,
		one:  "{it} has no address for clients",
		many: "{n} hosts have no address for clients",
		remedy: "In the host's file, move the address to `listen.api`, and set `api` to the address that clients " +
			"reach, or to `none`. Check the file with `tierq config check " + advice.HostFile + "`, and restart " +
			"the host.",
	},
	certificateExpired: {
		check: "certificates", result: Fail,
		one:  "a certificate of {it} has expired",
		many: "certificates of {n} hosts have expired",
		remedy: "New connections fail, and the host cannot start again. Renew the certificate, with " +
			"`tierq init renew` or with your own CA; see RB-10 of the runbook.",
	},
	handshakeFails: {
		check: "certificates", result: Fail,
		one:  "{it} fails the TLS handshake with another host",
		many: "{n} hosts fail the TLS handshake with other hosts",
		remedy: "Both hosts are running. Run `tierq config check " + advice.HostFile + "` on each, and replace the " +
			"certificate or CA that is wrong; see RB-10 of the runbook.",
	},
	certificateExpiring: {
		check: "certificates", result: Warn,
		one:  "a certificate of {it} expires soon",
		many: "certificates of {n} hosts expire soon",
		remedy: "Renew the certificate, with `tierq init renew` or with your own CA. No restart is needed; see RB-10 " +
			"of the runbook.",
	},
	issuerKeysMissing: {
		check: "issuers", result: Fail,
		one:  "{it} has no keys of an OIDC issuer",
		many: "{n} hosts have no keys of an OIDC issuer",
		remedy: "That issuer's JWTs get UNAVAILABLE there, while TierQ's own tokens work. Fix the issuer, the " +
			"network path to it, or the host's `ca`, before you restart another host.",
	},
	issuerKeysUnusable: {
		check: "issuers", result: Fail,
		one:  "an OIDC issuer lists no key that {it} can use",
		many: "an OIDC issuer lists no key that {n} hosts can use",
		remedy: "Let the issuer publish a public RSA, ECDSA or Ed25519 key for signatures. If you have withdrawn its " +
			"keys for good, remove the issuer from `auth.issuers`.",
	},
	issuerKeysStale: {
		check: "issuers", result: Warn,
		one:  "{it} cannot refresh the keys of an OIDC issuer",
		many: "{n} hosts cannot refresh the keys of an OIDC issuer",
		remedy: "JWTs still work, but new and withdrawn keys go unnoticed. Fix the issuer, the network path to " +
			"it, or the host's `ca`.",
	},
	auditLogStalled: {
		check: "audit-log", result: Fail,
		one:  "{it} cannot write the audit log",
		many: "{n} hosts cannot write the audit log",
		remedy: "The records wait in memory, so do not restart the host. Fix the audit log's queue with the token of " +
			"`auth.operator_token_file`; see RB-22 of the runbook.",
	},
	memoryLow: {
		check: "memory", result: Fail,
		one:  "{it} is near its memory limit, and refuses new work",
		many: "{n} hosts are near their memory limit, and refuse new work",
		remedy: "Consumers go on. Give the host more memory, or look in `tierq tenant list` for leaked streams and " +
			"unused groups; see RB-15 of the runbook.",
	},
	configDoubtful: {
		check: "config", result: Warn,
		one:  "the configuration of {it} may not do what you intend",
		many: "the configurations of {n} hosts may not do what you intend",
		remedy: "Correct the host's files until `tierq config check " + advice.HostFile + "` passes. If you have " +
			"changed that file, restart the host.",
	},
	diskRelievable: {
		check: "space", result: Warn,
		one:  "the disk of {it} is short of space, and other hosts have room",
		many: "the disks of {n} hosts are short of space, and other hosts have room",
		remedy: "Run `tierq rebalance`, which moves the largest partitions to hosts with room. A host's partitions " +
			"refuse publishes once it has less than low_space_bytes free; see RB-5 of the runbook.",
	},
	diskFilling: {
		check: "space", result: Warn,
		one:  "the disk of {it} is short of space",
		many: "the disks of {n} hosts are short of space",
		remedy: "No other host can take its partitions, so add space or a host, or look for the largest queues with " +
			"`tierq queue usage`. A host's partitions refuse publishes once it has less than low_space_bytes free; " +
			"see RB-5 of the runbook.",
	},
	inodesScarce: {
		check: "inodes", result: Warn,
		one:  "{it} is running out of inodes",
		many: "{n} hosts are running out of inodes",
		remedy: "Each replica needs an inode, and `df -i` shows how many are left. Grow the file system, or delete " +
			"unused queues; see RB-5 of the runbook.",
	},
	unknownWarning: {
		check: "warnings", result: Warn,
		one:    "{it} reports a problem",
		many:   "{n} hosts report problems",
		remedy: "The host runs a newer version. Run `tierq doctor` of that version to see the fix.",
	},
	connectionsScarce: {
		check: "open-files", result: Warn,
		one:  "{it} is running out of connections",
		many: "{n} hosts are running out of connections",
		remedy: "Find the client that leaks connections, or raise `ulimit -n` and restart the host. See RB-15 of " +
			"the runbook.",
	},
	fileLimitLow: {
		check: "open-files", result: Warn,
		one:  "{it} may open too few files",
		many: "{n} hosts may open too few files",
		remedy: "The limit of open files caps a host's connections. Raise `ulimit -n`, and restart the host; see " +
			"RB-15 of the runbook.",
	},
	moveBlocked: {
		check: "replicas", result: Warn, perReplica: true,
		one:  "a replica cannot be replaced or added",
		many: "{n} replicas cannot be replaced or added",
		remedy: "Read the reason in `tierq host list --moves`. Usually another host must join; see RB-9 of the " +
			"runbook.",
	},
	replicaReplaced: {
		check: "replicas", result: Warn, perReplica: true,
		one:  "a replica is being replaced",
		many: "{n} replicas are being replaced",
		remedy: "The fleet does this by itself, and `tierq host list --moves` shows the progress. Keep the other " +
			"hosts running meanwhile.",
	},
	layoutChanging: {
		check: "layout", result: Warn,
		one:  "some queues are changing their layout",
		many: "{n} changes of layout are under way",
		remedy: "The fleet does this by itself, and `tierq queue configure --all` shows what is left. Keep all hosts " +
			"running meanwhile; see RB-20 of the runbook.",
	},
	replicaHeals: {
		check: "catch-up", result: Warn, perReplica: true,
		one:  "a damaged replica of {it} is healing",
		many: "{n} damaged replicas are healing",
		remedy: "The fleet does this by itself, and `tierq shard watch QUEUE/PARTITION` shows the progress. Check " +
			"the host's disk and memory; see RB-2 of the runbook.",
	},
	replicaCatchesUp: {
		check: "catch-up", result: Warn, perReplica: true,
		one:  "a replica of {it} is catching up",
		many: "{n} replicas are catching up",
		remedy: "Keep the other hosts running meanwhile. `tierq shard watch QUEUE/PARTITION` shows a replica's " +
			"progress, or why it waits; see RB-1 of the runbook.",
	},
	quorumQuarantined: {
		check: "quorum", result: Warn, level: Urgent,
		one:  "partition {it} is unavailable because of a quarantine",
		many: "{n} partitions are unavailable because of a quarantine",
		remedy: "No sound full replica is running. Start a host that has one, which `tierq shard digest QUEUE` " +
			"names; see RB-2 of the runbook.",
	},
	quorumElecting: {
		check: "quorum", result: Warn,
		one:  "partition {it} is electing a leader",
		many: "{n} partitions are electing a leader",
		remedy: "An election takes seconds. If it lasts, start the hosts that `tierq status` shows as not alive; " +
			"see RB-4 of the runbook.",
	},
	quorumReadOnly: {
		check: "quorum", result: Warn, level: Urgent,
		one:  "partition {it} refuses publishes",
		many: "{n} partitions refuse publishes",
		remedy: "Too few replicas are in sync. Start the hosts that `tierq status` shows as not alive, or else " +
			"check the disks and the network; see RB-1 of the runbook.",
	},
	quorumSoft: {
		check: "quorum", result: Warn,
		one:  "partition {it} has a replica that is down or behind",
		many: "{n} partitions have a replica that is down or behind",
		remedy: "Publishes and deliveries continue. Start a silent host, or follow its catch-up with `tierq shard " +
			"watch QUEUE/PARTITION`; see RB-1 of the runbook.",
	},
	quorumUnknown: {
		check: "quorum", result: Warn,
		one:  "partition {it} is in a state that this version does not know",
		many: "{n} partitions are in a state that this version does not know",
		remedy: "The leader's host runs a newer version. Run `tierq leader get QUEUE` with that version's " +
			"program.",
	},
	oneDisk: {
		check: "copies", result: Warn,
		one:  "partition {it} keeps new messages on one disk",
		many: "{n} partitions keep new messages on one disk",
		remedy: "Keep the leader's host running, because it may have the only copy; `tierq leader get QUEUE` " +
			"names it. Bring the other full replica back; see RB-1 of the runbook.",
	},
	oneReplica: {
		check: "copies", result: Warn,
		one:  "partition {it} has only one replica",
		many: "{n} partitions have only one replica",
		remedy: "The loss of one disk would lose these messages. Run `tierq replicate` once the fleet has two " +
			"full hosts and a third host.",
	},
	singleServer: {
		check: "copies", result: Warn,
		one: "this single server keeps every message on one disk",
		remedy: "Take backups with `tierq snapshot save --all backup-$(date +%F)`. For a second copy, let a " +
			"full host and a witness join, and run `tierq replicate`.",
	},
	homeSilent: {
		check: "home-alive", result: Warn,
		one:  "group {it} delivers from a silent host",
		many: "{n} groups deliver from a silent host",
		remedy: "Another host takes over within seconds if the partition has a leader. If none does, see `tierq " +
			"leader get QUEUE` and RB-4 of the runbook.",
	},
	homePending: {
		check: "home-alive", result: Warn,
		one:  "group {it} waits for a home",
		many: "{n} groups wait for a home",
		remedy: "After a restore, the partition's leader chooses a home within seconds. If it does not, see `tierq " +
			"leader get QUEUE` and RB-4 of the runbook.",
	},
	nextLossBelowQuorum: {
		check: "next-loss", result: Warn,
		one:  "partition {it} has too few voters left",
		many: "{n} partitions have too few voters left",
		remedy: "Leave the remaining hosts running, because they may hold the only copies. Start the hosts that " +
			"`tierq status` shows as not alive; see RB-4 of the runbook.",
	},
	nextLossStops: {
		check: "next-loss", result: Warn,
		one:  "partition {it} would be unavailable if one more host stopped",
		many: "{n} partitions would be unavailable if one more host stopped",
		remedy: "Do not stop or restart any host now. Bring back the hosts that `tierq status` shows as not alive, " +
			"and let their replicas catch up; see RB-1 of the runbook.",
	},
	nextLossReadOnly: {
		check: "next-loss", result: Warn, level: Note,
		one:  "partition {it} would refuse publishes if a full host stopped",
		many: "{n} partitions would refuse publishes if a full host stopped",
		remedy: "A strict queue accepts publishes only while two full replicas are running, so it needs three to " +
			"survive the loss of one. `tierq queue describe QUEUE` shows its replicas; RB-20 of the runbook adds a " +
			"third.",
	},
	growthStalled: {
		check: "growth", result: Warn,
		one:  "adding partitions to queue {it} is stuck",
		many: "adding partitions to {n} queues is stuck",
		remedy: "Fix what `tierq queue describe QUEUE` says the new partitions wait for, or cancel with `tierq queue " +
			"grow QUEUE --cancel`. See RB-16 of the runbook.",
	},
	tenantFull: {
		check: "tenant-bytes", result: Warn, level: Urgent,
		one:  "tenant {it} has used up its storage",
		many: "{n} tenants have used up their storage",
		remedy: "Publishes are refused. Consume or purge messages if any are left, or raise the quota with `tierq " +
			"tenant configure TENANT FLAGS`; see RB-15 of the runbook.",
	},
	quotaScarce: {
		check: "tenant-quotas", result: Warn,
		one:  "tenant {it} is at or near a quota",
		many: "{n} tenants are at or near a quota",
		remedy: "Look for missing acks, open streams and unused groups, or raise the quota with `tierq tenant " +
			"configure TENANT FLAGS`. See RB-15 of the runbook.",
	},
	groupUnused: {
		check: "unused-group", result: Warn,
		one:  "group {it} keeps every message, and nobody consumes it",
		many: "{n} groups keep every message, and nobody consumes them",
		remedy: "The group's backlog fills the queue, even if the other groups keep up. Start its consumers, or, if " +
			"nobody needs its messages, run `tierq group delete QUEUE GROUP`; see RB-13 of the runbook.",
	},
	groupUnread: {
		check: "unused-group", result: Warn,
		one:  "the backlog of group {it} has never had a consumer",
		many: "the backlogs of {n} groups have never had a consumer",
		remedy: "Start the consumers before the queue is full. `tierq group explain QUEUE GROUP` says whether they " +
			"would get messages; see RB-13 of the runbook.",
	},
	consumerMissing: {
		check: "consumers", result: Warn,
		one:  "the backlog of group {it} has no consumer",
		many: "the backlogs of {n} groups have no consumer",
		remedy: "Start the consumers, or read their logs: a worker receives nothing while its target is down. `tierq " +
			"group consumers QUEUE GROUP` lists the consumers that are back; see RB-13 of the runbook.",
	},
	jobsUnhandled: {
		check: "unhandled", result: Warn,
		one:  "no handler can start some jobs of group {it}",
		many: "no handler can start some jobs of {n} groups",
		remedy: "Deploy a worker that knows their kind, or bring the worker's target back, before the jobs become " +
			"dead letters (after a day by default). `tierq browse QUEUE --group GROUP --state retrying,ready` lists " +
			"them; see RB-27 of the runbook.",
	},
	jobsSuspected: {
		check: "suspects", result: Warn,
		one:  "the workers of group {it} keep crashing",
		many: "the workers of {n} groups keep crashing",
		remedy: "`tierq browse QUEUE --group GROUP --reason lease` lists the jobs, and the command tierq job shows " +
			"where and when each was lost. A job that crashes its worker becomes a dead letter by itself, and if the " +
			"cause lay elsewhere, `tierq message retry QUEUE --group GROUP --reason lease --state " +
			"retrying,ready,blocked` clears the suspects; see RB-28 of the runbook.",
	},
	partitionFull: {
		check: "limits", result: Warn, level: Urgent,
		one:  "partition {it} is full or nearly full",
		many: "{n} partitions are full or nearly full",
		remedy: "A full partition refuses publishes. Start consumers, delete an unused group, clear dead letters, " +
			"or raise the limit with `tierq queue configure QUEUE FLAGS`; see RB-15 of the runbook.",
	},
	scheduleStuck: {
		check: "schedules", result: Warn,
		one:  "a schedule of {it} does not fire",
		many: "schedules of {n} partitions do not fire",
		remedy: "The finding says why, and `tierq schedule list QUEUE` shows all schedules. Once the cause is gone, " +
			"the schedule's policy decides which missed runs fire.",
	},
	scheduleSkipping: {
		check: "schedules", result: Warn,
		one:  "a schedule of {it} keeps skipping its runs",
		many: "schedules of {n} partitions keep skipping their runs",
		remedy: "No group gets a new run until the group that the finding names has finished an earlier one. Resume " +
			"that group, start its consumers, or remove the message, until `tierq schedule list QUEUE` calls the " +
			"schedule active; see RB-15 of the runbook.",
	},
	scheduleLegacy: {
		check: "schedules", result: Warn,
		one:  "a schedule of {it} runs at other times than in a crontab",
		many: "schedules of {n} partitions run at other times than in a crontab",
		remedy: "A new schedule with the same expression would get other times. Use the expression that the finding " +
			"names, also in your files and code, or create the schedule again, and check the next runs in " +
			"`tierq schedule list QUEUE`; see RB-15 of the runbook.",
	},
	zonesOld: {
		check: "schedules", result: Warn,
		one:  "a schedule of {it} uses an old time zone database",
		many: "schedules of {n} partitions use an old time zone database",
		remedy: "Runs are early or late if their zone has changed its rules. Upgrade TierQ, or update tzdata on each " +
			"full host and restart the host, and check the next runs in `tierq schedule list QUEUE`; see RB-15 of " +
			"the runbook.",
	},
	messagesLost: {
		check: "unprocessed", result: Warn,
		one:  "messages of queue {it} have expired or were dropped before they were processed",
		many: "messages of {n} queues have expired or were dropped before they were processed",
		remedy: "These messages are gone, and `tierq group lag QUEUE` shows which group is behind. Add consumers, " +
			"or raise the queue's time to live or its limits; see RB-26 of the runbook.",
	},
	messagesUnmatched: {
		check: "unmatched", result: Warn,
		one:  "no group matches some messages of queue {it}",
		many: "no group matches some messages of {n} queues",
		remedy: "Compare the publishers' headers with the filters that `tierq group list QUEUE` shows, and correct " +
			"the filter. `tierq message recover QUEUE --group GROUP --all` then delivers the messages, which are " +
			"kept for a day by default.",
	},
	deadLetterLoop: {
		check: "dead-letter-loop", result: Warn,
		one:  "the dead letters of queue {it} circulate in a loop",
		many: "the dead letters of {n} queues circulate in a loop",
		remedy: "Let one group of the loop name another dead-letter queue, or none. After `tierq group configure " +
			"QUEUE GROUP --dead-letter-queue=` the dead letters of that group stay with it.",
	},
	lettersParked: {
		check: "dead-letters", result: Warn,
		one:  "the dead letters of group {it} cannot move to their dead-letter queue",
		many: "the dead letters of {n} groups cannot move to their dead-letter queue",
		remedy: "Nothing is lost, and the dead letters move once their dead-letter queue accepts them; the finding " +
			"says why it does not. `tierq dead list QUEUE --group GROUP` shows them; see RB-14 of the runbook.",
	},
	lookAheadFull: {
		check: "look-ahead", result: Warn,
		one:  "stuck messages block all of group {it}",
		many: "stuck messages block {n} whole groups",
		remedy: "Messages that wait for a time or for their key fill the group's look-ahead, so no later message is " +
			"delivered. `tierq group explain QUEUE GROUP` names the first of them.",
	},
	standbyBehind: {
		check: "standby", result: Warn,
		one:  "the standby {it} is behind",
		many: "{n} standby hosts are behind",
		remedy: "The standby catches up by itself while it runs and its link carries the load. Start it, or check " +
			"the link's bandwidth, until `tierq host list` shows a small lag; see RB-29 of the runbook.",
	},
	standbyUncovered: {
		check: "standby", result: Warn,
		one:  "some partitions have no replica on a standby",
		many: "{n} fleets have partitions without a replica on a standby",
		remedy: "Give their queues three or five full replicas. Then `tierq rebalance` moves one replica of each " +
			"partition to a standby; see RB-29 of the runbook.",
	},
	backupOverdue: {
		check: "backup", result: Warn,
		one:  "the fleet has no recent backup",
		many: "{n} fleets have no recent backup",
		remedy: "Schedule backups, for example with `systemctl enable --now tierq-backup.timer`. If they are " +
			"scheduled already, the job's log says why it fails; see RB-25 of the runbook.",
	},
	comparisonOverdue: {
		check: "checkpoints", result: Warn, perReplica: true,
		one:  "a replica of {it} is overdue for a comparison",
		many: "{n} replicas are overdue for a comparison",
		remedy: "No fault is known, but the replica has not been verified recently. Run `tierq shard check " +
			"QUEUE/PARTITION`, which compares now or says why it cannot; see RB-2 of the runbook.",
	},
	digestsUnproven: {
		check: "digests", result: Warn,
		one:    "the replicas of queue {it} were not compared",
		many:   "the replicas of {n} queues were not compared",
		remedy: "No fault is known. Run `tierq shard check QUEUE/PARTITION`, which also compares a busy queue.",
	},
}
