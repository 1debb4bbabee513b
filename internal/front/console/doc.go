// Package console shows a cluster in a browser, and makes the changes that operators make every day. Each broker and
// name server serves it beside its health and metrics.
//
// The console is one more client of the cluster. When a page is opened, it sends the same requests as mqadmin, and it
// caches nothing. Pages are rendered on the server (pages/*.html) and need no script; static/console.js only improves
// them.
//
//	console.go            options, and the routing of requests
//	page.go               pages and their rendering
//	forms.go              what all forms share: confirmation, sending once, keeping the input, notes
//	reader.go, texts.go   languages, time zones, errors; every sentence in English and Chinese
//	guard.go              who is admitted; with passwords.go, sessions.go and throttle.go
//	access.go             the connections of one HTTP request
//	permits.go            the rights of a user, from each broker
//	relay.go              who signs a request to the cluster, and what a user sees of the response
//	show.go               formats of numbers, and paging of lists
//	browse.go             reading messages by time or key, a page at a time
//	charts.go             the brokers' history of the last hours, as SVG
//	health.go             the conditions of all nodes
//	causes.go, states.go  why a consumer group lags; where a message is in its life
//	settings.go           the forms that change a topic or a consumer group
//	quotas.go             who is limited by a quota, for several pages
//
// The other files have one page each, with its actions: cluster.go, topics.go, lite.go, groups.go, clients.go,
// messages.go, trace.go, dead.go, users.go and config.go.
package console
