// Package acl decides who may do what: the users, policies and signatures of Apache's ACL 2.0
// (org.apache.rocketmq.auth).
//
//	resource.go   resources and actions
//	right.go      the right that a request needs; the request tables of broker and namesrv have one for each code
//	system.go     the topics and groups that all users share, and those of the broker
//	caller.go     rights to the topics that are found while a request is served
//	bodies.go     rights of requests that name their resources in the body
//	signature.go  signing requests, and verifying them
//	table.go      users and their policies
//	effect.go     rejecting changes of users and policies that would have no effect
//	attributes.go the quotas of a user
//	plain.go      accounts of RocketMQ 4.9
//	nodes.go      authentication between brokers and name servers
//	audit.go      the log of changes
//	permit.go     a copy of one user's rights, for the console
//	local.go      who may change something while there are no users
//	audience.go   the networks that are served while there are none
//	config.go     the keys of the configuration
//	requests.go   the requests about users and policies
//	explain.go    whether a user may do something, and why
//	guard.go      the decision whether a request is answered
package acl
