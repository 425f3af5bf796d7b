package tierqv1

// The values of FleetHost.Disk for a host that is short of space.
const (
	// DiskFilling says that the host gets replicas only when no other host can take them.
	DiskFilling = "filling"
	// DiskLow says that the host has less than low_space_bytes free, so its partitions refuse publishes.
	DiskLow = "low"
)
