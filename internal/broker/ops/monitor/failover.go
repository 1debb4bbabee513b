package monitor

import (
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/server/health"
	"rmq/internal/server/witness"
)

var (
	descPhase = metrics.Desc("rmq_failover_phase",
		"1 for the state of a node with enableControllerMode: master, slave, spare, waiting, or alone with one copy.",
		"phase")
	descWitness = metrics.Desc("rmq_failover_witness",
		"1 while this node has a partner and a witness, so that it can continue alone.")
)

// failoverConditions returns what a node with automatic failover lacks to survive the next fault.
func failoverConditions(leads bool, st witness.State, c *conf.Config) (all []health.Condition) {
	switch {
	case st.Unready != "":
		all = append(all, health.CannotTakeOver.New("this slave could not take over: %s", st.Unready))
	case !leads:
	case st.Phase == witness.Alone && (c.HAStrict || c.MinInSync > 1):
		all = append(all, health.NoSlaveInSync.New("this master has no partner, and haStrict or minInSyncReplicas requires two copies"))
	case st.Phase == witness.Alone:
		all = append(all, health.OneCopy.New("this master is alone, and acknowledges messages with one copy"))
	case st.Phase == witness.Master && st.Witness == "":
		all = append(all, health.NoWitness.New("no name server is a witness for this master and its slave"))
	case st.SharedHost:
		all = append(all, health.WitnessSharesHost.New("the witness %s runs on the host of this master or its slave", st.Witness))
	}
	return all
}

// collectFailover emits the state of automatic failover, if that is on.
func (svc *Service) collectFailover(m metrics.Scrape) {
	st := svc.lead.Failover()
	if st.Phase == "" {
		return
	}
	present := map[string]float64{st.Phase: 1}
	for _, phase := range []string{witness.Alone, witness.Master, witness.Slave, witness.Spare, witness.Waiting} {
		m.Gauge(descPhase, present[phase], phase)
	}
	witnessed := 0.0
	if st.Witness != "" {
		witnessed = 1
	}
	m.Gauge(descWitness, witnessed)
}
