package rpc

// AsideBytes is the most that a job which steps aside may hold beyond the quotas.
const AsideBytes = 16 << 10

// quotaPerAside bytes of the quota for requests allow one job of each family to step aside. It keeps its goroutine, whose stack
// takes about a quarter of that.
const quotaPerAside = 64 << 10

// Aside is a job that does not count as a worker.
type Aside struct{ e *executor }

// StepAside is called by a job of the family f that is about to wait for the log or for a name server. The next job gets its place, so requests share
// a sync however few the workers are. If too many wait already, it keeps its place. The job calls Return after its wait.
func (mux *Mux) StepAside(f Family) Aside {
	return mux.Executors[f].stepAside(int(mux.Memory.In.Limit() / quotaPerAside))
}

func (e *executor) stepAside(limit int) Aside {
	e.mu.Lock()
	if e.aside >= limit {
		e.mu.Unlock()
		return Aside{}
	}
	e.aside++
	e.staffAndUnlock()
	return Aside{e}
}

// Return makes the job a worker again. It does not wait for a place, since the job has only its response left to send.
func (a Aside) Return() {
	if a.e != nil {
		a.e.mu.Lock()
		defer a.e.mu.Unlock()
		a.e.aside--
	}
}
