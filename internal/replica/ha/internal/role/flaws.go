package role

// flaw weakens one rule. Only tests set one, to show that the rule is needed and that they would notice its loss.
type flaw int

const (
	sound flaw = iota
	ackUnconfirmed
	noSync
	aloneUnsaved
	offerEarly
	pairedUnsaved
	ticketOvertakes
	renewKeepsOld
	renewAtOnce
	staleHello
	longerBeatsAlone
	epochLeads
	lengthOnly
	anyPartner
	epochUnsaved
	spareFollowsAny
	giverKeepsTicket
	giverListens
	releaseOvertakes
	doubtIgnored
	configLeads
	emptyLeads
	lateCommit
	anyEpoch
	rivalIgnored
	incompleteLeads
)
