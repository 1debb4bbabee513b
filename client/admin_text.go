package client

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/wire/codec"
)

// parseProperties reads the text in which brokers and name servers show their configuration: one name=value on each
// line, nothing escaped.
func parseProperties(text []byte) map[string]string {
	out := map[string]string{}
	for line := range bytes.Lines(text) {
		trimmed := strings.TrimRight(string(line), "\r\n")
		name, value, ok := strings.Cut(trimmed, "=")
		name = strings.TrimSpace(name)
		if ok && name != "" && !strings.HasPrefix(name, "#") {
			out[name] = strings.TrimSpace(value)
		}
	}
	return out
}

// formatProperties writes values in the format of parseProperties, sorted by name.
func formatProperties(values map[string]string) []byte {
	var b bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(values)) {
		b.WriteString(name + "=" + values[name] + "\n")
	}
	return b.Bytes()
}

// topicCounts reads the number in an ext field of each answer. It leaves out answers without one.
func topicCounts(answers map[string]*codec.Command, field string) map[string]int {
	out := map[string]int{}
	for addr, resp := range answers {
		n, err := strconv.Atoi(resp.GetString(field))
		if err == nil {
			out[addr] = n
		}
	}
	return out
}
