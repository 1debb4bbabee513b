// Package metrics declares metrics for Prometheus, and emits them during a scrape. Each feature has its own.
package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

// Scrape is one collection of the metrics.
type Scrape struct {
	Ch        chan<- prometheus.Metric
	MaxSeries int // the limit of series per metric
}

var (
	declared = map[*prometheus.Desc]declaration{}
	withUnit = map[*prometheus.Desc]*prometheus.Desc{} // the second name of each metric from DescIn
)

type declaration struct{ name, help string }

// Desc declares a metric.
func Desc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(name, help, labels, nil)
	declared[d] = declaration{name, help}
	return d
}

// DescIn declares a metric that is exported under two names. The exporter of Apache 5.3 and later appends the unit to
// the name, earlier ones do not.
func DescIn(unit, name, help string, labels ...string) *prometheus.Desc {
	d := Desc(name, help, labels...)
	withUnit[d] = Desc(name+"_"+unit, help, labels...)
	return d
}

// renamed is a metric under another name.
type renamed struct {
	prometheus.Metric
	desc *prometheus.Desc
}

func (r renamed) Desc() *prometheus.Desc { return r.desc }

// Show emits a metric, and again under its name with the unit if it has one.
func (m Scrape) Show(x prometheus.Metric) {
	m.Ch <- x
	if d := withUnit[x.Desc()]; d != nil {
		m.Ch <- renamed{x, d}
	}
}

// Gauge emits one series of a gauge. labels has a value for each label of d, in the order of its declaration.
func (m Scrape) Gauge(d *prometheus.Desc, v float64, labels ...string) {
	m.Show(prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...))
}

// Counter is like gauge, for a counter.
func (m Scrape) Counter(d *prometheus.Desc, v int64, labels ...string) {
	m.Show(prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...))
}

// AllLabel replaces the names of topics, or of groups, when there are more than MaxSeries of them.
const AllLabel = "%ALL%"

// Age returns the milliseconds from stored to now, or 0 if stored is 0.
func Age(now, stored int64) float64 {
	if stored == 0 {
		return 0
	}
	return float64(max(now-stored, 0))
}

// DescribeAll sends the description of each declared metric.
func DescribeAll(ch chan<- *prometheus.Desc) {
	for d := range declared {
		ch <- d
	}
}
