package report_test

import (
	"bytes"
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// inspect lists what a reader would trip over, in the element "found".
const inspect = `<pre id="found"></pre><script>
var found = [], advice = document.querySelector(".choices");
if (!advice || advice.getBoundingClientRect().top > 400) { found.push("the advice is not on the first screen"); }
document.querySelectorAll("details").forEach(function (d) { d.open = true; });
document.querySelectorAll("svg.chart").forEach(function (svg) {
  var frame = svg.getBoundingClientRect(), seen = [], chart = svg.getAttribute("aria-label") + ": ";
  svg.querySelectorAll("text").forEach(function (text) {
    var a = text.getBoundingClientRect();
    if (!a.width) { return; }
    if (a.left < frame.left - 1 || a.right > frame.right + 1) { found.push(chart + "cut: " + text.textContent); }
    seen.forEach(function (other) {
      var b = other.getBoundingClientRect();
      var across = Math.min(a.right, b.right) - Math.max(a.left, b.left), down = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
      if (across > 1 && down > a.height / 3) { found.push(chart + text.textContent + " lies on " + other.textContent); }
    });
    seen.push(text);
  });
});
document.getElementById("found").textContent = "checked\n" + Array.from(new Set(found)).join("\n");
</script></body>`

// Proves in a browser that a page begins with its answer, and that no label of a chart is cut or lies on another.
func TestPageInBrowser(t *testing.T) {
	browser := labtest.Chromium()
	labtest.Needs(t, labtest.Tool(browser))
	file := filepath.Join(t.TempDir(), "report.html")
	require.NoError(t, os.WriteFile(file, bytes.Replace(page(t, quick()), []byte("</body>"), []byte(inspect), 1), 0o644))
	out, err := exec.CommandContext(t.Context(), browser, append(headless(t), "--window-size=1280,800", "--dump-dom", "file://"+file)...).Output()
	require.NoError(t, err)
	found := regexp.MustCompile(`(?s)<pre id="found">(.*?)</pre>`).FindSubmatch(out)
	require.Equal(t, "checked\n", html.UnescapeString(string(found[1])))
}

// headless returns the flags of a browser that has no window, and speaks to nobody.
func headless(t *testing.T) []string {
	return []string{
		"--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--hide-scrollbars", "--user-data-dir=" + t.TempDir(),
	}
}
