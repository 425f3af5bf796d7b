package code

// table is the registry, one row a code, in numeric order. Part of the wire format: only grows.
var table = []Info{
	{Malformed, "MALFORMED_PAYLOAD", ClassFatal, "the request cannot be decoded: fix the client"},
	{NotAuthenticated, "NOT_AUTHENTICATED", ClassFatal, "send a token with the request"},
	{AuthFailed, "AUTH_FAILED", ClassTransient, "check the token"},
	{UnknownQueue, "UNKNOWN_QUEUE", ClassPermanent, "the queue does not exist: check its name and its tenant, or create it"},
	{UnknownPartition, "UNKNOWN_PARTITION", ClassPermanent, "the queue has no such partition: partitions are numbered from 0"},
	{Internal, "INTERNAL", ClassOperator, "an internal error occurred: see the host's log, and report it"},
	{InvalidName, "INVALID_NAME", ClassPermanent, "names are 1 to 80 of A-Z a-z 0-9 . _ - and begin with neither . nor $"},
	{InvalidArgument, "INVALID_ARGUMENT", ClassPermanent, "a field of the request is out of its bounds: fix the request"},
	{TooLarge, "TOO_LARGE", ClassPermanent, "the message is larger than the queue allows: send less, or raise the queue's max body bytes"},
	{BatchEmpty, "BATCH_EMPTY", ClassPermanent, "the batch is empty: send at least one entry"},
	{BatchTooLarge, "BATCH_TOO_LARGE", ClassPermanent, "the batch has too many entries or bytes: split it"},
	{SeqGap, "SEQ_GAP", ClassRenegotiate, "the producer's previous sequence number (seq) is missing: publish that " +
		"message first"},
	{SeqExpired, "SEQ_EXPIRED", ClassRenegotiate, "the seq is too old for the partition to know if it was stored: do " +
		"not repeat the publish"},
	{ProducerEpochStale, "PRODUCER_EPOCH_STALE", ClassRenegotiate, "a newer instance of this producer has registered: stop, or register again"},
	{ProducerSeqInvalid, "PRODUCER_SEQ_INVALID", ClassPermanent, "a producer's seqs must start at 1 and increase: " +
		"fix the client"},
	{ExpectedLastAddress, "EXPECTED_LAST_ADDRESS", ClassPermanent, "the partition's last address is not the expected " +
		"one: read the new messages, and try again"},
	{AtomicRefused, "ATOMIC_REFUSED", ClassPermanent, "another message of the atomic publish was refused, so none " +
		"was stored: fix the message that has a different code"},
	{InvalidReceipt, "INVALID_RECEIPT", ClassPermanent, "this is not a receipt of this queue and group: use the one that receive returned"},
	{DelayTooLong, "DELAY_TOO_LONG", ClassPermanent, "the delay exceeds the queue's limit: shorten it, or raise the queue's --max-delay"},
	{WrongPartition, "WRONG_PARTITION", ClassRenegotiate, "the key belongs to another partition: ask for the queue's partitions again"},
	{AtomicPartitions, "ATOMIC_PARTITIONS", ClassPermanent, "an atomic publish must fit one partition: give its " +
		"messages one key, or name the partition; there are no transactions across partitions"},
	{NotPermitted, "NOT_PERMITTED", ClassFatal, "the token does not allow this: use one with the role that the details name"},
	{TokenExpired, "TOKEN_EXPIRED", ClassTransient, "the token has expired: repeat the call with a new token"},
	{StaleGeneration, "STALE_GENERATION", ClassRenegotiate, "the group's assignment has changed: look up its home " +
		"again"},
	{NotOwner, "NOT_OWNER", ClassRenegotiate,
		"this host is not the group's home: go to the home that the details name, or set `forward: true`"},
	{StaleOwner, "STALE_OWNER", ClassRenegotiate, "the group got a new home or was reset after this delivery: " +
		"receive again"},
	{UnknownDelivery, "UNKNOWN_DELIVERY", ClassNoop, "the lease is unknown or has run out: nothing was changed, and " +
		"the message may be redelivered"},
	{MaxWaitingPulls, "MAX_WAITING_PULLS", ClassTransient, "too many receives are waiting on this host: wait for one " +
		"to end"},
	{UnknownMessage, "UNKNOWN_MESSAGE", ClassNoop, "there is no such message: it was finished, purged, or never existed"},
	{Skipped, "SKIPPED", ClassNoop, "the message changed before the request was applied: nothing was changed"},
	{ConsumerLimit, "CONSUMER_LIMIT", ClassTransient, "the in-flight limit of the group or consumer is reached: ack " +
		"some messages first"},
	{DeadTargetDown, "DEAD_TARGET_DOWN", ClassTransient, "the dead-letter queue cannot accept the dead letter now: " +
		"it stays in its group, and the move is retried"},
	{DeadExporting, "DEAD_EXPORTING", ClassPermanent, "the dead letter is on its way to the dead-letter queue: redrive it from there"},
	{QueueExistsMismatch, "QUEUE_EXISTS_MISMATCH", ClassPermanent,
		"a queue of this name exists with other options: " +
			"configure the queue, or use another name"},
	{GroupExistsMismatch, "GROUP_EXISTS_MISMATCH", ClassPermanent,
		"a group of this name exists with another configuration: " +
			"configure the group, or use another name"},
	{MetadataReadOnly, "METADATA_READ_ONLY", ClassTransient, "the catalog has no quorum: wait, or bring its hosts back"},
	{MetadataQuarantined, "METADATA_QUARANTINED", ClassOperator,
		"a replica of the catalog differs from the others, and no sound replica has served the call: " +
			"run `tierq doctor`"},
	{UnknownGroup, "UNKNOWN_GROUP", ClassPermanent, "the group does not exist: check its name; a call without a group means the default group"},
	{MutationFenced, "MUTATION_FENCED", ClassRenegotiate, "the request is based on an outdated version: read the " +
		"current state, and try again"},
	{QueueRetired, "QUEUE_RETIRED", ClassPermanent, "the queue is being deleted: publish to another queue, or create " +
		"this one again once it is gone"},
	{UnknownHost, "UNKNOWN_HOST", ClassPermanent, "the fleet has no such host: `tierq host list` names them"},
	{NoPlacement, "NO_PLACEMENT", ClassPermanent, "the fleet has too few hosts in distinct failure domains for this " +
		"layout: add hosts or ask for fewer replicas"},
	{GroupPaused, "GROUP_PAUSED", ClassTransient, "the group or queue is paused: resume it"},
	{LimitReached, "LIMIT_REACHED", ClassPermanent, "a limit of this host or shard is reached: remove some of what " +
		"the details name, or add hosts"},
	{HostRefused, "HOST_REFUSED", ClassFatal, "the fleet does not accept this host any more: give it another id and " +
		"an empty data directory, and let it join with a token"},
	{ReplicaNeeded, "REPLICA_NEEDED", ClassPermanent, "the partition cannot work without this replica: first bring " +
		"the other replicas back, or let another host join"},
	{UnknownSchedule, "UNKNOWN_SCHEDULE", ClassPermanent, "the queue has no such schedule: check its name"},
	{Backpressure, "BACKPRESSURE", ClassTransient, "the host has too many requests in flight: repeat after a pause"},
	{QuotaExceeded, "QUOTA_EXCEEDED", ClassTransient, "the tenant's quota is used up: slow down, or ask an operator to raise it"},
	{RateLimited, "RATE_LIMITED", ClassTransient, "requests come faster than the limit allows: slow down"},
	{StorageHighWatermark, "STORAGE_HIGH_WATERMARK", ClassTransient, "the disk is nearly full, so publishes are " +
		"refused while deliveries continue: consume, purge, or add space"},
	{MessageExceedsCredit, "MESSAGE_EXCEEDS_CREDIT", ClassPermanent, "the message is larger than the consumer's byte credit: raise it"},
	{QueueFull, "QUEUE_FULL", ClassTransient, "the queue's limit is reached: consume, purge, or raise its limit"},
	{QuorumLost, "QUORUM_LOST", ClassTransient, "the outcome is unknown: repeat with the same producer id and seq"},
	{ReadOnlyDegraded, "READ_ONLY_DEGRADED", ClassTransient, "the shard has no quorum for writes, so nothing was " +
		"stored: wait for recovery"},
	{InSyncNotEnough, "IN_SYNC_REPLICAS_NOT_ENOUGH", ClassTransient, "the queue is strict and has fewer than two full replicas in sync: bring the missing one back"},
	{FollowerLag, "FOLLOWER_LAG", ClassWarning, "the message is stored, but a full replica lags behind"},
	{StaleLeader, "STALE_LEADER_EPOCH", ClassRenegotiate, "the leader has changed: look up the leader again"},
	{LeaseExpired, "LEASE_EXPIRED", ClassRenegotiate, "the home's right to deliver has expired: look up the group's " +
		"home again"},
	{Divergent, "DIVERGENT_COMMITTED", ClassOperator,
		"the replica is quarantined or disputed: go to the host that the details name; " +
			"if they name none, run `tierq doctor`"},
	{NoLeader, "NO_LEADER", ClassTransient, "the shard has no leader now: repeat after a pause"},
	{ShuttingDown, "SHUTTING_DOWN", ClassTransient, "this host is stopping: go to another one"},
	{ClockSkew, "CLOCK_SKEW", ClassOperator, "this host's clock differs from the fleet's: fix it; `tierq doctor` names the host"},
	{NotReplica, "NOT_REPLICA", ClassRenegotiate, "this host holds no replica of the partition: go to the host that the details name"},
	{Unavailable, "UNAVAILABLE", ClassTransient, "the host that serves this call cannot be reached: repeat after a " +
		"pause"},
	{DeadlineExceeded, "DEADLINE_EXCEEDED", ClassTransient, "the time ran out before anything was tried: repeat, or allow more time"},
	{WrongFleet, "WRONG_FLEET", ClassFatal, "the other side belongs to another fleet: check the addresses"},
	{OK, "OK", ClassOK, "done"},
	{Unknown, "OUTCOME_UNKNOWN", ClassTransient, "the replica caught up from another replica's state during the " +
		"call, so the outcome is unknown: repeat with the same producer id and seq"},
	{Cancelled, "CANCELLED", ClassTransient,
		"the caller cancelled the call before it had an effect: repeat it if needed"},
}

var byCode = func() map[Code]Info {
	m := make(map[Code]Info, len(table))
	for _, i := range table {
		m[i.Code] = i
	}
	return m
}()

// All returns the registry in numeric order.
func All() []Info { return append([]Info(nil), table...) }
