package api

import tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

// CompleteQueueOptions returns o with its defaults, as a host would store it, and joins what a host would refuse.
func CompleteQueueOptions(o *tierqv1.QueueOptions) (*tierqv1.QueueOptions, error) {
	complete := queueOptions(o)
	complete.Version = o.GetVersion()
	complete.EnsureDefaults()
	return protoOptions(complete), complete.Validate()
}

// CompleteGroupConfig is CompleteQueueOptions for a group's policy. It does not look for the dead-letter queue.
func CompleteGroupConfig(c *tierqv1.GroupConfig) (*tierqv1.GroupConfig, error) {
	complete := groupConfig(c)
	complete.EnsureDefaults()
	return protoGroupConfig(complete), complete.Validate()
}
