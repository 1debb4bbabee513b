//go:build linux

package docs

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// policy is a statement of a manual about rights. It is tried if the manual of a release has its quote.
type policy struct {
	quote  string
	grants []string // flags of createAcl; or the user's "allow:" for apply, or "accounts:" for importAcl. nil: the quote
	allows []string // see [guarded.attempt]
	denies []string
}

var policies = []policy{
	{
		quote:  `-r 'Topic:orders,Group:shop-*' -a Pub,Sub -d Allow`,
		allows: []string{"send orders", "consume orders shop-web", "give-up orders shop-web"},
		denies: []string{"send other", "consume orders other"},
	},
	{
		quote: `-r "Topic:$team-*,Group:$team-*,Topic:%DLQ%$team-*" -a Pub,Sub,Get -d Allow`,
		allows: []string{
			"send shop-a", "consume shop-a shop-web", "retry shop-a shop-web", "give-up shop-a shop-web", "dead-letter shop-a shop-web",
			"timer shop-a", "transaction shop-a", "mqadmin topicStatus -t shop-a", "mqadmin queryMsgByKey -t rmq_sys_wheel_timer -k timer",
		},
		denies: []string{
			"send billing-a", "consume billing-a shop-web", "consume shop-a billing-web", "dead-letter billing-a billing-web",
			"mqadmin resetOffsetByTime -g shop-web -t shop-a -s now", "mqadmin updateTopic -c DefaultCluster -t shop-a",
		},
	},
	{
		quote:  "With `Update` it could also reset offsets, and with `Create` change its retention and quotas",
		grants: []string{"-r 'Topic:shop-*,Group:shop-*' -a Pub,Sub,Get,Update,Create -d Allow"},
		allows: []string{
			"consume shop-a shop-web", "mqadmin resetOffsetByTime -g shop-web -t shop-a -s now",
			"mqadmin updateTopic -c DefaultCluster -t shop-a -a +reserve.time=24,+quota.send.messages=100",
		},
	},
	{
		quote:  `allow: [{resources: ["Topic:Orders", "Group:billing"], actions: [Pub, Sub]}]`,
		allows: []string{"send Orders", "consume Orders billing", "give-up Orders billing"},
		denies: []string{"send other", "consume Orders other"},
	},
	{
		quote:  "`mqadmin importAcl` converts a `plain_acl.yml` of 4.9",
		grants: []string{"accounts: [{accessKey: shop, secretKey: 12345678, defaultTopicPerm: DENY, topicPerms: [t=PUB|SUB], groupPerms: [g=SUB]}]"},
		allows: []string{"send t", "retry t g"},
		denies: []string{"send other", "consume t other"},
	},
	{
		quote:  "a policy on `Topic:shop%*` does",
		grants: []string{"-r 'Topic:shop%*,Group:*' -a Pub,Sub -d Allow"},
		allows: []string{"send shop%t", "retry shop%t shop%g", "give-up shop%t shop%g"},
		denies: []string{"send t", "consume other%t shop%g"},
	},
	{
		quote:  "`Topic:ns%*,Group:ns%*`",
		grants: []string{"-r 'Topic:ns%*,Group:ns%*' -a Pub,Sub -d Allow"},
		allows: []string{"send ns%t", "retry ns%t ns%g", "give-up ns%t ns%g"},
		denies: []string{"send t", "consume t ns%g", "consume ns%t g"},
	},
	{
		quote:  "| produce | `Pub` on the topic; the send may create it",
		grants: []string{"-r Topic:t -a Pub -d Allow"},
		allows: []string{"create t"},
		denies: []string{"create other"},
	},
	{
		quote:  "unless a policy denies `Pub` on `Topic:TBW102`",
		grants: []string{"-r 'Topic:*' -a Pub -d Allow", "-r Topic:TBW102 -a Pub -d Deny"},
		allows: []string{"send t"},
		denies: []string{"create new"},
	},
	{
		quote:  "| `Sub` on the topic and the consumer group",
		grants: []string{"-r Topic:t,Group:g -a Sub -d Allow"},
		allows: []string{"consume t g", "retry t g", "give-up t g"},
		denies: []string{"send t", "consume other g", "consume t other", "dead-letter t g"},
	},
	{
		quote:  "| print and look up messages | `Sub` on the topic |",
		grants: []string{"-r Topic:t -a Sub -d Allow"},
		allows: []string{"print t", "mqadmin queryMsgByKey -t t -k print"},
		denies: []string{"print other"},
	},
	{
		quote:  "| `Sub` on their original topic and on `Topic:%DLQ%GROUP`; to resend them, also on the group |",
		grants: []string{"-r Topic:t,Topic:%DLQ%g,Group:g -a Sub -d Allow"},
		allows: []string{"dead-letter t g", "mqadmin resendDeadLetters -g g"},
		denies: []string{"dead-letter other g", "dead-letter t other"},
	},
	{
		quote:  "| see statistics and progress | `Get` on the topic and the consumer group |",
		grants: []string{"-r Topic:t,Group:g -a Get -d Allow"},
		allows: []string{"progress t g", "mqadmin topicStatus -t t"},
		denies: []string{"consume t g", "progress t other"},
	},
	{
		quote:  "| trace | `Pub` on `RMQ_SYS_TRACE_TOPIC` |",
		grants: []string{"-r Topic:RMQ_SYS_TRACE_TOPIC -a Pub -d Allow"},
		allows: []string{"send RMQ_SYS_TRACE_TOPIC"},
		denies: []string{"reply DefaultCluster_REPLY_TOPIC"},
	},
	{
		quote:  "| reply to requests | `Pub` on the cluster's reply topic",
		grants: []string{"-r Topic:DefaultCluster_REPLY_TOPIC -a Pub -d Allow"},
		allows: []string{"reply DefaultCluster_REPLY_TOPIC"},
		denies: []string{"send RMQ_SYS_TRACE_TOPIC"},
	},
	{
		quote:  "| do anything else |",
		grants: []string{"-r 'Cluster:*' -a Get,Update -d Allow"},
		allows: []string{"mqadmin brokerStatus -c DefaultCluster", "mqadmin updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 24"},
		denies: []string{"send t", "mqadmin createUser -c DefaultCluster -u root -p 12345678 -t Super"},
	},
	{
		quote:  "The most specific resource decides",
		grants: []string{"-r 'Topic:*,Topic:secret-shared' -a Pub -d Allow", "-r 'Topic:secret-*' -a Pub -d Deny"},
		allows: []string{"send t", "send secret-shared"},
		denies: []string{"send secret-a"},
	},
}

// statesPolicy matches the lines of a manual that grant rights, and the rows of its table of the rights of clients.
var statesPolicy = regexp.MustCompile(`(?m)^.*(?:mqadmin createAcl .*-r |allow: \[).*|^\| produce \|.*\n(\|.*\n)+`)

func (r *release) manual(t *testing.T) string {
	t.Helper()
	var text strings.Builder
	for _, page := range r.pages {
		text.WriteString(r.read(t, page))
	}
	return text.String()
}

// policies gives each policy to a user, who then attempts what it allows and what it denies.
func (v *verdicts) policies(t *testing.T, r *release) {
	manual := r.manual(t)
	for _, lines := range statesPolicy.FindAllString(manual, -1) {
		for line := range strings.Lines(lines) {
			known := slices.ContainsFunc(policies, func(p policy) bool { return strings.Contains(line, p.quote) })
			assert.True(t, known, "%s: add to policies what this allows and denies: %s", r.commit, line)
		}
	}
	for i, p := range policies {
		if strings.Contains(manual, p.quote) && v.first(p.quote) {
			t.Run(fmt.Sprint(r.commit, "/", i), func(t *testing.T) { v.policy(t, r, p) })
		}
		if oldest := v.releases[len(v.releases)-1]; r == oldest {
			assert.True(t, v.seen[p.quote], "no manual has %s", p.quote)
		}
	}

	current := (&release{root: today}).neededRights(t) // TestReference compares them with the programs
	for request, needed := range r.neededRights(t) {
		var err error
		if current[request] != needed {
			err = fmt.Errorf("it needed %q, and needs %q", needed, current[request])
		}
		if v.first(request + needed) {
			v.judge(t, r, "request "+request, err)
		}
	}
}

func (v *verdicts) policy(t *testing.T, r *release, p policy) {
	b := startGuarded(t, r.programs+"/bin")
	if p.grants == nil {
		p.grants = []string{p.quote}
	}
	for _, grant := range p.grants {
		v.judge(t, r, p.quote+": grant", b.grant(grant))
	}
	for _, action := range p.allows {
		v.judge(t, r, p.quote+": allows "+action, b.attempt(action))
	}
	for _, action := range p.denies {
		err := b.attempt(action)
		switch {
		case err == nil:
			err = errors.New("it is allowed")
		case errors.Is(err, errDenied):
			err = nil
		}
		v.judge(t, r, p.quote+": denies "+action, err)
	}
}

var servedRequest = regexp.MustCompile("(?m)^\\| -?\\d+ \\| [^|]+ \\| ([^|]+) \\| `(\\w+)`")

// neededRights returns the rights that each request needs, by the reference.
func (r *release) neededRights(t *testing.T) map[string]string {
	t.Helper()
	rights := map[string]string{}
	for _, m := range servedRequest.FindAllStringSubmatch(r.read(t, "docs/reference/requests.md"), -1) {
		rights[m[2]] = m[1]
	}
	require.NotEmpty(t, rights)
	return rights
}
