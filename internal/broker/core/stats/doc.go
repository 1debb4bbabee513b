// Package stats counts the messages of topics and consumer groups, and the durations of requests.
package stats
