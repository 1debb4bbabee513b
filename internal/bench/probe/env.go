package probe

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"rmq/internal/base/run"
	"rmq/internal/measure/diskstats"
	"rmq/internal/measure/results"
)

// CollectEnv describes the machine, the file system that holds dir, the toolchain and other running
// processes, for env.json. Facts that the host does not report are listed in Unknown, never guessed. It
// watches other processes for a quarter of a second. Target is left to the caller.
func CollectEnv(ctx context.Context, dir string) results.Env {
	h := hostFiles{root: "/"}
	e := results.Env{
		Schema:    results.SchemaVersion,
		Collected: time.Now(),
		Host:      h.host(),
		Disk:      h.disk(dir),
		Toolchain: toolchain(),
		Foreign:   h.foreign(ctx, 250*time.Millisecond),
	}
	e.Unknown = unknown(&e)
	return e
}

// unknown returns the names of the fields that a report needs and that stayed empty.
func unknown(e *results.Env) []string {
	var names []string
	for _, f := range []struct {
		name  string
		value string
	}{
		{"cpu model", e.Host.CPUModel},
		{"governor", e.Host.Governor},
		{"microcode", e.Host.Microcode},
		{"virtualisation", e.Host.Virtualisation},
		{"clock source", e.Host.ClockSource},
		{"ntp", e.Host.NTP},
		{"transparent huge pages", e.Host.THP},
		{"mount options", e.Disk.MountOptions},
		{"device", e.Disk.Device},
		{"device model", e.Disk.Model},
		{"write cache", e.Disk.WriteCache},
		{"i/o scheduler", e.Disk.Scheduler},
		{"commit", e.Toolchain.Commit},
	} {
		if f.value == "" {
			names = append(names, f.name)
		}
	}
	return names
}

// hostFiles reads the pseudo files below root; tests give it a root of their own.
type hostFiles struct{ root string }

func (h hostFiles) path(name string) string {
	return filepath.Join(h.root, name)
}

// text returns the trimmed content of a file, "" if it cannot be read.
func (h hostFiles) text(name string) string {
	b, err := os.ReadFile(h.path(name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// number returns the integer in a file, 0 if there is none.
func (h hostFiles) number(name string) int64 {
	n, err := strconv.ParseInt(h.text(name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// chosen picks the bracketed word of files like "always [madvise] never".
func (h hostFiles) chosen(name string) string {
	text := h.text(name)
	if _, rest, ok := strings.Cut(text, "["); ok {
		word, _, _ := strings.Cut(rest, "]")
		return word
	}
	return text
}

// proc opens the proc file system below root.
func (h hostFiles) proc() (procfs.FS, error) {
	return procfs.NewFS(h.path("proc"))
}

// sysctls are the kernel settings that env.json records.
var sysctls = []string{
	"vm.dirty_background_bytes",
	"vm.dirty_background_ratio",
	"vm.dirty_bytes",
	"vm.dirty_ratio",
	"vm.dirty_expire_centisecs",
	"vm.dirty_writeback_centisecs",
	"vm.swappiness",
	"vm.overcommit_memory",
	"vm.max_map_count",
	"net.core.somaxconn",
}

// host describes the CPUs, the memory and the kernel.
func (h hostFiles) host() results.Host {
	r := results.Host{
		OS:          runtime.GOOS,
		Arch:        runtime.GOARCH,
		CPUs:        runtime.NumCPU(),
		Governor:    h.text("sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
		ClockSource: h.text("sys/devices/system/clocksource/clocksource0/current_clocksource"),
		THP:         h.chosen("sys/kernel/mm/transparent_hugepage/enabled"),
		NTP:         ntpState(),
		Sysctl:      make(map[string]string),
	}

	// A value that cannot be read stays at its zero value.
	r.Name, _ = os.Hostname()
	if nodes, err := filepath.Glob(h.path("sys/devices/system/node/node[0-9]*")); err == nil {
		r.NUMANodes = len(nodes)
	}
	fs, err := h.proc()
	if err != nil {
		return r
	}

	h.describeCPU(fs, &r)
	mem, _ := fs.Meminfo()
	r.RAMBytes = orZero(mem.MemTotalBytes)
	r.SwapBytes = orZero(mem.SwapTotalBytes)
	r.CPUQuota, r.MemLimitBytes = h.cgroupLimits(r.RAMBytes)

	r.Kernel = sysctl(fs, "kernel.osrelease")
	for _, name := range sysctls {
		if v := sysctl(fs, name); v != "" {
			r.Sysctl[name] = v
		}
	}
	return r
}

// sysctl returns a kernel setting, "" if it cannot be read.
func sysctl(fs procfs.FS, name string) string {
	words, _ := fs.SysctlStrings(name)
	return strings.Join(words, " ")
}

// orZero returns an optional size, 0 if it is missing.
func orZero(n *uint64) int64 {
	if n == nil {
		return 0
	}
	return int64(*n)
}

// virtualisation names the hypervisor, as far as the firmware tables or the CPU flags reveal it.
func (h hostFiles) virtualisation(cpuFlags []string) string {
	var words []string
	files := []string{
		"sys/hypervisor/type",
		"sys/class/dmi/id/sys_vendor",
		"sys/class/dmi/id/product_name",
	}
	for _, f := range files {
		if w := h.text(f); w != "" && !slices.Contains(words, w) {
			words = append(words, w)
		}
	}

	guest := slices.Contains(cpuFlags, "hypervisor")
	switch {
	case len(words) > 0 && guest:
		return "virtual machine: " + strings.Join(words, " ")
	case guest:
		return "virtual machine"
	case len(words) > 0 && len(cpuFlags) > 0:
		return "none: " + strings.Join(words, " ")
	}
	return ""
}

// cgroupLimits finds the tightest CPU quota, in cores, and memory limit, in bytes, on the way
// from this process's control group to the root, in version 2 and in version 1 hierarchies. Zero
// means none.
func (h hostFiles) cgroupLimits(ram int64) (cores float64, memory int64) {
	tighter := func(c float64, m int64) {
		if c > 0 && (cores == 0 || c < cores) {
			cores = c
		}
		limits := m > 0 && m < ram
		if limits && (memory == 0 || m < memory) {
			memory = m
		}
	}

	for _, cgroup := range h.cgroups() {
		controllers := cgroup.Controllers
		hierarchy := "sys/fs/cgroup/" + strings.Join(controllers, ",")
		for group := filepath.Clean("/" + cgroup.Path); ; group = filepath.Dir(group) {
			switch {
			case len(controllers) == 0:
				// Version 2. Hosts that have both versions mount it at unified.
				for _, mount := range []string{"sys/fs/cgroup", "sys/fs/cgroup/unified"} {
					dir := mount + group
					quota := coresOf(h.text(dir + "/cpu.max"))
					tighter(quota, h.number(dir+"/memory.max"))
				}
			case slices.Contains(controllers, "cpu"):
				dir := hierarchy + group
				quota := h.text(dir + "/cpu.cfs_quota_us")
				period := h.text(dir + "/cpu.cfs_period_us")
				tighter(coresOf(quota+" "+period), 0)
			case slices.Contains(controllers, "memory"):
				dir := hierarchy + group
				tighter(0, h.number(dir+"/memory.limit_in_bytes"))
			}
			if group == "/" {
				break
			}
		}
	}
	return cores, memory
}

// cgroups returns the control groups of this process; none if they cannot be read.
func (h hostFiles) cgroups() []procfs.Cgroup {
	fs, err := h.proc()
	if err != nil {
		return nil
	}
	self, err := fs.Self()
	if err != nil {
		return nil
	}
	groups, _ := self.Cgroups()
	return groups
}

// coresOf reads "quota period" in microseconds; "max" and -1 mean no quota.
func coresOf(s string) float64 {
	f := strings.Fields(s)
	if len(f) != 2 {
		return 0
	}
	quota, err1 := strconv.ParseFloat(f[0], 64)
	period, err2 := strconv.ParseFloat(f[1], 64)
	if err1 != nil || err2 != nil || quota <= 0 || period <= 0 {
		return 0
	}
	return quota / period
}

// disk describes the file system and the device that hold dir.
func (h hostFiles) disk(dir string) results.Disk {
	d := results.Disk{Dir: dir}
	if abs, err := filepath.Abs(dir); err == nil {
		d.Dir = abs
	}
	describeFS(&d)

	real := d.Dir
	if r, err := filepath.EvalSymlinks(d.Dir); err == nil {
		real = r
	}
	m := mountOf(h.text("proc/self/mountinfo"), real)
	d.FSType = m.fsType
	d.MountPoint = m.point
	d.MountOptions = m.options
	h.blockDevice(&d, diskstats.Of(dir).String())
	return d
}

// blockDevice fills in the sysfs attributes of the device with these numbers, or of the whole disk
// if they name a partition.
func (h hostFiles) blockDevice(d *results.Disk, numbers string) {
	dir, err := filepath.EvalSymlinks(h.path("sys/dev/block/" + numbers))
	if err != nil {
		return
	}
	d.Device = filepath.Base(dir)
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}

	at := hostFiles{root: dir}
	d.Model = at.text("device/model")
	if d.Model == "" {
		if driver, err := filepath.EvalSymlinks(at.path("device/driver")); err == nil {
			d.Model = filepath.Base(driver)
		}
	}
	d.WriteCache = at.text("queue/write_cache")
	d.Scheduler = at.chosen("queue/scheduler")
	d.QueueDepth = int(at.number("queue/nr_requests"))
	d.Rotational = at.text("queue/rotational") == "1"
}

// mount is one line of /proc/self/mountinfo.
type mount struct {
	point   string
	fsType  string
	options string // of the mount and of its file system
}

// mountOf finds the mount that holds path in the text of /proc/self/mountinfo: the last of those
// with the longest mount point, because a later mount covers an earlier one.
//
// procfs returns the options as a map, which loses the order that env.json records.
func mountOf(mountinfo, path string) mount {
	var best mount
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(mountinfo) {
		// id parent major:minor root point options … - type source options
		left, right, ok := strings.Cut(strings.TrimSpace(line), " - ")
		l := strings.Fields(left)
		r := strings.Fields(right)
		if !ok || len(l) < 6 || len(r) < 3 {
			continue
		}
		point := unescape.Replace(l[4])
		inside := point == "/" || path == point || strings.HasPrefix(path, point+"/")
		if inside && len(point) >= len(best.point) {
			best = mount{
				point:   point,
				fsType:  r[0],
				options: mergeOptions(l[5], r[2]),
			}
		}
	}
	return best
}

// mergeOptions joins the options of a mount and of its file system, each once.
func mergeOptions(a, b string) string {
	var all []string
	for _, o := range strings.Split(a+","+b, ",") {
		if o != "" && !slices.Contains(all, o) {
			all = append(all, o)
		}
	}
	return strings.Join(all, ",")
}

// toolchain describes the Go runtime of this program and its build.
func toolchain() results.Toolchain {
	t := results.Toolchain{
		Go:         runtime.Version(),
		GOMAXPROCS: runtime.GOMAXPROCS(0),
	}
	samples := []metrics.Sample{
		{Name: "/gc/gogc:percent"},
		{Name: "/gc/gomemlimit:bytes"},
	}
	metrics.Read(samples)
	if v := samples[0].Value; v.Kind() == metrics.KindUint64 {
		t.GOGC = strconv.FormatUint(v.Uint64(), 10)
		// The runtime reports a switched-off limit as a huge number.
		if v.Uint64() > 1<<31 {
			t.GOGC = "off"
		}
	}
	if v := samples[1].Value; v.Kind() == metrics.KindUint64 {
		t.GOMEMLIMIT = strconv.FormatUint(v.Uint64(), 10)
		if v.Uint64() >= 1<<62 {
			t.GOMEMLIMIT = "off"
		}
	}

	info, ok := debug.ReadBuildInfo()
	if !ok {
		return t
	}
	var flags []string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			t.Commit = s.Value
		case s.Key == "vcs.modified":
			t.Dirty = s.Value == "true"
		case strings.HasPrefix(s.Key, "-"), s.Key == "CGO_ENABLED", s.Key == "GOAMD64", s.Key == "GOARM64":
			flags = append(flags, s.Key+"="+s.Value)
		}
	}
	t.BuildFlags = strings.Join(flags, " ")
	return t
}

// foreign lists the processes other than this one that used at least one hundredth of a core
// during d, the busiest five first.
func (h hostFiles) foreign(ctx context.Context, d time.Duration) []results.Process {
	before := h.cpuTicks()
	start := time.Now()
	run.Sleep(ctx, d, nil)
	after := h.cpuTicks()
	took := time.Since(start)

	var list []results.Process
	for _, pid := range slices.Sorted(maps.Keys(after)) {
		// A process that started during the watch has no earlier reading to compare with.
		was, ok := before[pid]
		if pid == os.Getpid() || !ok {
			continue
		}
		const ticksPerSecond = 100 // USER_HZ, the same on every Linux that Go runs on
		frac := float64(after[pid].ticks-was.ticks) / ticksPerSecond / took.Seconds()
		if frac >= 0.01 {
			list = append(list, results.Process{
				PID:     pid,
				Name:    after[pid].name,
				CPUFrac: frac,
			})
		}
	}

	slices.SortStableFunc(list, func(a, b results.Process) int {
		switch {
		case a.CPUFrac > b.CPUFrac:
			return -1
		case a.CPUFrac < b.CPUFrac:
			return 1
		}
		return 0
	})
	return list[:min(len(list), 5)]
}

// procTicks is the name of a process and its CPU time.
type procTicks struct {
	name  string
	ticks int64 // user and system time
}

// cpuTicks returns the CPU time of every process, by pid.
func (h hostFiles) cpuTicks() map[int]procTicks {
	fs, err := h.proc()
	if err != nil {
		return nil
	}
	procs, err := fs.AllProcs()
	if err != nil {
		return nil
	}

	m := make(map[int]procTicks)
	for _, p := range procs {
		stat, err := p.Stat()
		if err != nil {
			continue // the process has exited
		}
		m[p.PID] = procTicks{
			name:  stat.Comm,
			ticks: int64(stat.UTime + stat.STime),
		}
	}
	return m
}
