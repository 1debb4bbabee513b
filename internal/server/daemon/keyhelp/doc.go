// Package keyhelp describes the configuration keys of the servers, for --help-all and for docs/reference/keys.md.
//
// The tables here hold only the words. Defaults, ranges, choices and the units of sizes and durations come from the
// parser, as [config.Known]. After a change, run `make generate`.
//
// # Files
//
//	keyhelp
//		the order of the sections, and the join of the words with the parser's facts
//	usage
//		the layout of --help-all
//	broker messaging replication store
//		the keys of a broker
//	namesrv shared
//		the keys of a name server; those of both servers
package keyhelp
