// Package protocol has the types that the calls of package client take and return: the settings of topics and consumer
// groups, routes, progress, and the codes of responses. Their names and JSON fields are those of
// org.apache.rocketmq.remoting.protocol, 4.9.8 and 5.3.
package protocol
