package factor

import "slices"

// Logs are the drivers of the embedded logs that are compared with the engine.
var Logs = []string{"pebble", "rocketmq-store", "chronicle"}

// IsLog reports whether a driver is one of [Logs].
func IsLog(driver string) bool { return slices.Contains(Logs, driver) }

// IsOther reports whether a driver loads another system than rmq.
func IsOther(driver string) bool { return isOther(driver) }

func lacksQueues(driver string) bool { return IsLog(driver) && driver != "rocketmq-store" }
