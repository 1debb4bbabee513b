// Package produce takes messages from producers.
//
// # Files
//
//	produce
//		the feature and its routes
//	send sendbatch compact sendslow sendqueue
//		sends; batches; those of the Go client; those that may block; lite topics and priorities
//	turns sendquota
//		when the sends of a client go to the store, and whose are rejected; quotas
//	rights
//		the rights that a send needs beyond that to its topic
//	sendtime
//		where sends spend their time, for the metrics and the benchmark
//	uniqkey addons
//		the unique key of a message; where add-ons take part
//	sendback reply
//		retries and dead letters; replies to requests
//	forward abandoned resend
//		sends that a follower passes on to its leader; those that are too old; those that meet a change of leader
package produce
