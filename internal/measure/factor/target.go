package factor

// Cluster is the factor that selects one of the clusters of a name server.
const Cluster = "cluster"

// Disposable is the factor that lets a load fill the disks of its target. Clusters that rmqbench starts and then loads
// as a target have it too. Its only level is "yes".
const Disposable = "disposable_target"

const needsNameServer = "needs a running cluster of rmq or Apache RocketMQ: add --target=HOST:9876, or leave the flag out"

// atNameServer selects the cells that load a running cluster of RocketMQ.
func atNameServer(c Levels, _ Given) bool {
	return c["target"] != "" && NameServer.Of(c["driver"])
}
