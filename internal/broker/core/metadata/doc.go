// Package metadata has the topics, the consumer groups and the users.
//
// # Files
//
//	metadata
//		the feature and its tables
//	topic* subscriptiongroup groupattributes users
//		the managers
//	rights owntopic
//		who may get a message that waits outside its topic; which topic that is
//	deadletter
//		the dead letters that the broker itself makes
//	retired
//		a broker that has left the routes of producers
//	suspension
//		a time in which the node serves no clients
//	configtable sortedrows configload
//		the table under topics and consumer groups; its order; reading its file
//	deletions retention quotas
//		the table of deleted topics; the retention of each topic; the quotas that attributes set
package metadata
