package main

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// cluster has the processes that write a sample.
type cluster struct {
	*writer
	namesrv string
	witness *exec.Cmd            // the name server
	running map[string]*exec.Cmd // by directory
	addrs   map[string]string
}

func (c *cluster) stop(name string, how syscall.Signal) error {
	defer delete(c.running, name)
	return stop(c.running[name], how)
}

func (c *cluster) stopAll(how syscall.Signal) (err error) {
	for _, name := range slices.Sorted(maps.Keys(c.running)) {
		err = errors.Join(err, c.stop(name, how))
	}
	return err
}

// admin repeats a command of mqadmin until its output matches a pattern.
func (c *cluster) admin(pattern string, args ...string) error {
	want := regexp.MustCompile(pattern)
	for end := time.Now().Add(wait); ; time.Sleep(50 * time.Millisecond) {
		out, err := output(c.work, c.work+"/bin/mqadmin", append(args, "-n", c.namesrv)...)
		if want.Match(out) {
			return nil
		}
		if time.Now().After(end) {
			return errors.Join(fmt.Errorf("mqadmin %v does not print %s: %s", args, pattern, out), err)
		}
	}
}

func masterAndSlave() map[string]map[string]string {
	return map[string]map[string]string{
		"master": {"brokerRole": "SYNC_MASTER"},
		"slave":  {"brokerRole": "SLAVE", "brokerId": "1"},
	}
}

// failover writes through a pair with automatic failover, and calls finish when the nodes are partners.
func (w *writer) failover(dir string, finish func(*cluster) error) (*Expected, error) {
	nodes := masterAndSlave()
	for _, keys := range nodes {
		keys["enableControllerMode"] = "true"
		keys["controllerHeartBeatTimeoutMills"] = "10000" // a busy machine must not change the roles
		keys["flushDiskType"] = "SYNC_FLUSH"              // on another machine, a kill looks like a power cut
	}
	return w.cluster(dir, nodes, func(c *cluster) error {
		if err := c.admin(`#Failover\s+ready`, "getSyncStateSet"); err != nil {
			return err
		}
		return finish(c)
	})
}

// paired is two partners that have crashed. The witness ends first, so that neither continues alone.
func (w *writer) paired(dir string) (*Expected, error) {
	return w.failover(dir, func(c *cluster) error {
		return errors.Join(stop(c.witness, syscall.SIGKILL), c.stopAll(syscall.SIGKILL))
	})
}

// alone returns the writer of a pair whose survivor has accepted one more message after a signal has ended its partner.
func (w *writer) alone(survivor, partner string, end syscall.Signal) func(dir string) (*Expected, error) {
	m := sample("Orders", 0, perQueue)
	finish := func(c *cluster) error {
		if err := c.stop(partner, end); err != nil {
			return err
		}
		if err := c.admin(c.addrs[survivor]+`.*alone`, "getSyncStateSet"); err != nil {
			return err
		}
		err := c.admin("SEND_OK", "sendMessage", "-t", m.Topic, "-b", "Sample", "-i", "0", "-k", m.Key, "-c", m.Tag, "-p", string(m.Body))
		return errors.Join(err, c.stopAll(syscall.SIGTERM))
	}
	return func(dir string) (*Expected, error) {
		e, err := w.failover(dir, finish)
		if err != nil {
			return nil, err
		}
		e.Messages = append(e.Messages, m)
		return e, nil
	}
}

// retired is a master and its slave that are retired for good.
func (w *writer) retired(dir string) (*Expected, error) {
	return w.cluster(dir, masterAndSlave(), func(c *cluster) error {
		return errors.Join(c.admin("OK", "wipeWritePerm", "-b", "Sample", "--retire"), c.stopAll(syscall.SIGTERM))
	})
}
