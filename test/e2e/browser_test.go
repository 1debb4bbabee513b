package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/lab/labtest"
)

// browser is a headless Chromium with one page, driven over a pipe (Chrome DevTools Protocol).
type browser struct {
	t       *testing.T
	to      *os.File
	session string
	loads   chan struct{} // a page has been loaded

	mu       sync.Mutex
	last     int
	waiting  map[int]chan answer
	requests []string // addresses that pages asked for
	faults   []string // of scripts, and what the policy of a page forbade
}

type answer struct {
	Result json.RawMessage
	Error  *struct{ Message string }
}

func startBrowser(t *testing.T) *browser {
	t.Helper()
	args := []string{
		"--headless", "--remote-debugging-pipe", "--user-data-dir=" + t.TempDir(), "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--hide-scrollbars",
		// A name that is no secure origin, as that of another host.
		"--no-proxy-server", "--host-resolver-rules=MAP console.test 127.0.0.1",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // it does not start as root with one
	}
	theirIn, ourOut, err := os.Pipe()
	require.NoError(t, err)
	ourIn, theirOut, err := os.Pipe()
	require.NoError(t, err)
	cmd := exec.Command(labtest.Chromium(), args...)
	cmd.ExtraFiles = []*os.File{theirIn, theirOut}
	require.NoError(t, cmd.Start())
	require.NoError(t, theirIn.Close())
	require.NoError(t, theirOut.Close())
	b := &browser{t: t, to: ourOut, loads: make(chan struct{}, 100), waiting: map[int]chan answer{}}
	g := run.New(context.Background(), "browser")
	g.Go("read", func(context.Context) error { b.read(ourIn); return nil })
	t.Cleanup(func() {
		b.send("", "Browser.close", nil)
		_ = cmd.Wait() // however it ends
		require.NoError(t, ourOut.Close())
		require.NoError(t, g.Wait())
		require.NoError(t, ourIn.Close())
	})
	var target struct{ TargetID string }
	b.call("", "Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	var session struct{ SessionID string }
	b.call("", "Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &session)
	b.session = session.SessionID
	for _, domain := range []string{"Page", "Runtime", "Network", "Log"} {
		b.do(domain+".enable", nil)
	}
	return b
}

func (b *browser) read(from *os.File) {
	in := bufio.NewReader(from)
	for {
		line, err := in.ReadBytes(0)
		if err != nil {
			return
		}
		var m struct {
			answer
			ID     int
			Method string
			Params struct {
				Request          struct{ URL string }
				Entry            struct{ Level, Text string }
				ExceptionDetails json.RawMessage
			}
		}
		if err := json.Unmarshal(bytes.TrimSuffix(line, []byte{0}), &m); err != nil {
			continue // an event whose fields have other types than ours
		}
		b.mu.Lock()
		switch {
		case m.ID != 0:
			b.waiting[m.ID] <- m.answer
			delete(b.waiting, m.ID)
		case m.Method == "Page.loadEventFired":
			b.loads <- struct{}{}
		case m.Method == "Network.requestWillBeSent":
			b.requests = append(b.requests, m.Params.Request.URL)
		case m.Method == "Log.entryAdded" && m.Params.Entry.Level == "error":
			b.faults = append(b.faults, m.Params.Entry.Text)
		case m.Method == "Runtime.exceptionThrown":
			b.faults = append(b.faults, string(m.Params.ExceptionDetails))
		}
		b.mu.Unlock()
	}
}

func (b *browser) send(session, method string, params any) chan answer {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	got := make(chan answer, 1)
	b.waiting[b.last] = got
	line, err := json.Marshal(map[string]any{"id": b.last, "method": method, "params": params, "sessionId": session})
	if session == "" {
		line, err = json.Marshal(map[string]any{"id": b.last, "method": method, "params": params})
	}
	if err == nil {
		_, err = b.to.Write(append(line, 0))
	}
	if err != nil {
		b.t.Errorf("%s: %v", method, err)
	}
	return got
}

const browserPatience = time.Minute

func (b *browser) call(session, method string, params, result any) {
	b.t.Helper()
	if params == nil {
		params = struct{}{}
	}
	select {
	case a := <-b.send(session, method, params):
		require.Nil(b.t, a.Error, "%s: %+v", method, a.Error)
		if result != nil {
			require.NoError(b.t, json.Unmarshal(a.Result, result))
		}
	case <-time.After(browserPatience):
		require.FailNow(b.t, method+" got no answer")
	}
}

func (b *browser) do(method string, params any) {
	b.t.Helper()
	b.call(b.session, method, params, nil)
}

// loaded waits for a page after act.
func (b *browser) loaded(act func()) {
	b.t.Helper()
	for len(b.loads) > 0 {
		<-b.loads
	}
	act()
	b.awaitLoad()
}

func (b *browser) awaitLoad() {
	b.t.Helper()
	select {
	case <-b.loads:
	case <-time.After(browserPatience):
		require.FailNow(b.t, "no page was loaded")
	}
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.loaded(func() { b.do("Page.navigate", map[string]any{"url": url}) })
}

// eval is the value of an expression, as JSON has it.
func (b *browser) eval(script string) any {
	b.t.Helper()
	var res struct {
		Result           struct{ Value any }
		ExceptionDetails any
	}
	b.call(b.session, "Runtime.evaluate", map[string]any{"expression": script, "returnByValue": true, "awaitPromise": true}, &res)
	require.Nil(b.t, res.ExceptionDetails, "%s", script)
	return res.Result.Value
}

// text is the visible text of the page.
func (b *browser) text() string {
	b.t.Helper()
	return fmt.Sprint(b.eval("document.querySelector('main').innerText"))
}

// key presses a key.
func (b *browser) key(name string) {
	b.t.Helper()
	p := map[string]any{"type": "keyDown", "key": name}
	if len(name) == 1 {
		p["text"] = name
	}
	if name == "Enter" {
		p["text"], p["windowsVirtualKeyCode"] = "\r", 13
	}
	if name == "Tab" {
		p["windowsVirtualKeyCode"] = 9
	}
	b.do("Input.dispatchKeyEvent", p)
	p["type"] = "keyUp"
	delete(p, "text")
	b.do("Input.dispatchKeyEvent", p)
}

// press fills in the form that has a button, clicks that, and gives what the next page says.
func (b *browser) press(do string, fields map[string]string) string {
	b.t.Helper()
	values, err := json.Marshal(fields)
	require.NoError(b.t, err)
	b.loaded(func() {
		b.eval(fmt.Sprintf(`{
			const button = document.querySelector('button[name=do][value=%s]');
			for (const fold = button.closest('details'); fold && !fold.open;) fold.open = true;
			for (const [name, value] of Object.entries(%s ?? {})) {
				const field = button.form.elements.namedItem(name);
				if (field.type === 'checkbox') field.click(); else field.value = value;
			}
			button.click();
		}`, do, values))
	})
	return b.text()
}

// confirm answers the question of the page with yes, and gives what the next page says.
func (b *browser) confirm() string {
	b.t.Helper()
	b.loaded(func() { b.eval("document.querySelector('button[name=sure]').click()") })
	return b.text()
}

// look sets the width of the window and the colours that the user likes.
func (b *browser) look(width int, dark bool) {
	b.t.Helper()
	scheme := map[bool]string{false: "light", true: "dark"}[dark]
	b.do("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600})
	b.do("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}})
}

// picture writes the page into the directory that RMQ_PICTURES names, for people to look at.
func (b *browser) picture(name string) {
	b.t.Helper()
	dir := os.Getenv("RMQ_PICTURES")
	if dir == "" {
		return
	}
	var shot struct{ Data string }
	b.call(b.session, "Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
	png, err := base64.StdEncoding.DecodeString(shot.Data)
	require.NoError(b.t, err)
	require.NoError(b.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
}

// clean fails where a page asked another server for anything, or a script or the policy of a page complained.
func (b *browser) clean(server string) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	require.Empty(b.t, b.faults)
	require.NotEmpty(b.t, b.requests)
	for _, url := range b.requests {
		own := strings.HasPrefix(url, "data:") // a picture that the browser has for its own controls
		require.True(b.t, own || strings.HasPrefix(url, server+"/"), "a page asked for %s", url)
	}
}
