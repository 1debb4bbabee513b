package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
)

// Proves which language a browser gets: the one that was chosen, else the one that it prefers, else English.
func TestLanguage(t *testing.T) {
	for _, c := range []struct {
		accepted, cookie string
		want             language
	}{
		{"", "", english},
		{"zh-CN,zh;q=0.9,en;q=0.8", "", chinese},
		{"en-GB,zh;q=0.9", "", english},
		{"zh;q=0.2,en;q=0.8", "", english},
		{"de-DE,fr;q=0.9", "", english},
		{"de-DE,zh-TW;q=0.5", "", chinese},
		{"zh;q=x", "", english},
		{"zh;q=0", "", english},
		{"en", "zh-CN", chinese},
		{"zh", "en", english},
		{"zh", "xx", chinese},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept-Language", c.accepted)
		if c.cookie != "" {
			r.AddCookie(&http.Cookie{Name: languageCookie, Value: c.cookie})
		}
		require.Equal(t, c.want, readerOf(r).lang, "%+v", c)
	}
}

// Proves that the switch is remembered, and leads to the same page and to no other site.
func TestLanguageIsRemembered(t *testing.T) {
	c, err := New(Options{})
	require.NoError(t, err)
	r := httptest.NewRequest(http.MethodGet, "/topic?name=a%26b&language=zh-CN", nil)
	r.RemoteAddr, r.Host = "127.0.0.1:5", "localhost"
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	require.Equal(t, http.StatusSeeOther, w.Code)
	require.Equal(t, "/topic?name=a%26b", w.Header().Get("Location"))
	again := httptest.NewRequest(http.MethodGet, "/topic?name=a%26b", nil)
	again.RemoteAddr, again.Host = r.RemoteAddr, r.Host
	again.AddCookie(w.Result().Cookies()[0])
	w = httptest.NewRecorder()
	c.ServeHTTP(w, again)
	require.Contains(t, w.Body.String(), `<html lang="zh-CN">`)
	require.Contains(t, w.Body.String(), "该 Broker 没有配置 NameServer")
	require.Contains(t, w.Body.String(), `href="/topic?language=en&amp;name=a%26b"`)
}

// Proves that times are read and written in the zone of the browser, in the one of this server where it names none.
func TestZone(t *testing.T) {
	moment := time.Date(2026, 7, 1, 22, 30, 0, 0, time.UTC)
	for zone, want := range map[string]struct{ stamp, name string }{
		"Asia/Shanghai":     {"2026-07-02 06:30:00", "Asia/Shanghai, UTC+08:00"},
		"Europe/Berlin":     {"2026-07-02 00:30:00", "Europe/Berlin, UTC+02:00"},
		"UTC":               {"2026-07-01 22:30:00", "UTC+00:00"},
		"":                  {moment.In(time.Local).Format(stampLayout), moment.In(time.Local).Format("UTC-07:00")},
		"../../etc/passwd":  {moment.In(time.Local).Format(stampLayout), moment.In(time.Local).Format("UTC-07:00")},
		"Middle-earth/Mari": {moment.In(time.Local).Format(stampLayout), moment.In(time.Local).Format("UTC-07:00")},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.AddCookie(&http.Cookie{Name: zoneCookie, Value: zone})
		who := readerOf(r)
		require.Equal(t, want.stamp, who.stamp(moment), zone)
		require.Equal(t, want.name, who.zoneName(moment), zone)
		back, err := who.parseTime(who.stamp(moment)[:10] + "T" + who.stamp(moment)[11:])
		require.NoError(t, err)
		require.True(t, back.Equal(moment), zone)
	}
}

// Proves that an error is explained in the reader's language, with what the server said, and that the log has it in English.
func TestExplain(t *testing.T) {
	remote := &protocol.RemoteError{Code: protocol.ResponseSystemError, Remark: "disk is full"}
	who := reader{lang: chinese, zone: time.UTC}
	for _, c := range []struct {
		err            error
		english, other string
	}{
		{say("topic %s is deleted", "<b>"), "topic <b> is deleted", "主题 <b> 已删除"},
		{say("broker %s: %s", "a:1", fmt.Errorf("send: %w", remote)), "broker a:1: The server rejected the request: send: " + remote.Error(), "Broker a:1：服务端拒绝了请求：send: " + remote.Error()},
		{errors.Join(say("choose a broker"), client.ErrNotFound), "choose a broker\nNot found: not found", "请选择 Broker\n不存在：not found"},
		{fmt.Errorf("route: %w", context.DeadlineExceeded), "No response in time: route: context deadline exceeded", "响应超时：route: context deadline exceeded"},
		{errors.New("else"), "else", "else"},
		{errors.Join(slices.Repeat([]error{errors.New("x")}, 7)...), "x\nx\nx\nx\nx\nand 2 more errors", "x\nx\nx\nx\nx\n还有 2 个错误"},
		{say("%s queues were moved, then: %s", 12345, errors.New("x")), "12,345 queues were moved, then: x", "已重置 12,345 个队列，之后出错：x"},
	} {
		require.Equal(t, c.other, who.explain(c.err))
		require.Equal(t, c.english, reader{lang: english, zone: time.UTC}.explain(c.err))
	}
	require.ErrorIs(t, say("broker %s: %s", "a", remote), remote)
}
