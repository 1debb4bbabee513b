// Package repair replaces corrupt bytes of the log from other copies, or by fillers once it has proof that none has them.
//
// # Files
//
//	heal healopen logend     when: while the store runs; at its start; in the last frame
//	healwalk scrub sums      finding corruption: in a scan; in the background; in records without a checksum
//	repair combine           from which copy; from parts of several
//	replica donor *segments  other copies; reading one; missing files
//	lossproof refetch        the evidence that records are gone; taking them back
//	lostrange                passing them in one step
package repair
