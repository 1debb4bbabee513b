// Package explore plays stories in a small world: one to three brokers with their logs, replication and tables, on drives that lose
// power, in a network that can be cut, under a virtual clock. It aims at every ordered triple of events under every pair of switches, and
// shrinks what fails to its shortest story.
//
//	world_test.go    the machines and their brokers
//	switches_test.go how a world is set up
//	events_test.go   what can happen
//	corrupt_test.go  damage of files
//	sick_test.go     slow drives, narrow links, and the progress of sends
//	bucket_test.go   the bucket that nodes upload to
//	failover_test.go the witness of a pair with automatic failover
//	promote_test.go  promotions, and a slave with an empty disk
//	books_test.go    what was promised, and whether it was kept
//	excuses_test.go  the losses that the manual allows
//	pop_test.go      consumers of RocketMQ 5
//	story_test.go    one story from its begin to its judgement, and the shortest that fails
//	explore_test.go  which stories are played
package explore
