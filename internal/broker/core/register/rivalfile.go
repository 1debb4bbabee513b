package register

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/lead"
)

// rivalFile keeps a rival with another log over a restart. Without it, two brokers that restart together would race for the name.
type rivalFile struct {
	fs vfs.FS // nil: nothing is kept

	mu    sync.Mutex
	saved storedRival
}

// storedRival is the content of the file.
type storedRival struct {
	Name   string   `json:"brokerName"`
	Addr   string   `json:"addr"`
	Origin string   `json:"origin"`
	Nodes  []string `json:"nodes"`
}

func (r *Registrar) rivalPath() string {
	return path.Join(r.Conf().StorePathRootDir, "name-holder")
}

// loadRival begins the wait for a stored rival anew.
func (r *Registrar) loadRival(disk vfs.FS) {
	f := &r.file
	f.fs = disk
	b, err := vfs.ReadFile(disk, r.rivalPath())
	if err == nil {
		err = json.Unmarshal(b, &f.saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.Log.Warn("the broker that had this one's name is forgotten", "path", r.rivalPath(), "err", err)
	}
	if s := f.saved; err == nil && s.Name == r.Conf().BrokerName {
		other := claim{addr: s.Addr, name: s.Name, master: true, status: lead.Role{Origin: s.Origin}}
		r.rival.Store(&rival{claim: other, otherLog: true, nodes: s.Nodes, seen: time.Now()})
	}
}

// saveRival makes the file match the present rival.
func (r *Registrar) saveRival() {
	f := &r.file
	f.mu.Lock()
	defer f.mu.Unlock()
	var now storedRival
	if other := r.rival.Load(); other != nil && other.otherLog && other.status.Origin != "" {
		now = storedRival{r.Conf().BrokerName, other.addr, other.status.Origin, slices.Sorted(slices.Values(other.nodes))}
	}
	if f.fs == nil || now.Name == f.saved.Name && now.Origin == f.saved.Origin && slices.Equal(now.Nodes, f.saved.Nodes) {
		return
	}
	var err error
	if now.Name == "" {
		err = f.fs.Remove(r.rivalPath())
	} else {
		b, _ := json.Marshal(now) // it has only strings
		err = vfs.ReplaceFile(f.fs, r.rivalPath(), b)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		f.saved = now
	} else if r.logged.Due(err.Error()) {
		r.Log.Warn("the broker that has this one's name cannot be noted", "err", err)
	}
}

// ForgetRival ends the wait for a rival that does not respond, given by its name or an address, and reports whether there is one.
func (svc *Service) ForgetRival(which string) bool {
	r := svc.Registrar
	for {
		other := r.rival.Load()
		if other == nil || !other.away || which != r.Conf().BrokerName && !slices.Contains(other.nodes, which) {
			return false
		}
		if r.rival.CompareAndSwap(other, nil) {
			r.saveRival()
			return true
		}
	}
}
