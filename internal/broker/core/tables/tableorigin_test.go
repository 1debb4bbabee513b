package tables

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/tablelog"
)

// Proves that no flipped bit and no truncation lets a file pass, neither as ours with another content nor as another
// broker's; and that the files of other brokers and of release 6f888b8 do pass.
func TestEveryBitOfAFile(t *testing.T) {
	doc := []byte("{\n\t\"offsetTable\":{\n\t\t\"T@G\":{\"0\":100}\n\t}\n}")
	from := Origin{Mark: tablelog.Mark{Next: 5, Pos: 1234, Size: 99, Tag: -7}, Table: "consumerOffset"}
	table := from.mark(doc)
	own := withSum("a.json", doc)
	ownPasses := func(text []byte) bool {
		return nil != ParseOwn(&ConfigFile{Path: "a.json", Text: text}, &ConfigFile{Err: os.ErrNotExist}, func(got []byte) error {
			if bytes.Equal(bytes.TrimSpace(got), doc) {
				return ErrChecksum // the document is intact, which is not what the test looks for
			}
			return ValidJSON(got)
		})
	}
	for bit := range 8 * len(table) {
		flipped := bytes.Clone(table)
		flipped[bit/8] ^= 1 << (bit % 8)
		for _, text := range [][]byte{flipped, table[:bit/8]} {
			_, _, err := ReadTableFile("consumerOffset", text)
			require.Error(t, err, "%s", text)
		}
	}
	for bit := range 8 * len(own) {
		flipped := bytes.Clone(own)
		flipped[bit/8] ^= 1 << (bit % 8)
		require.False(t, ownPasses(flipped), "%q", flipped)
	}
	require.True(t, json.Valid(own), "earlier releases read it")
	for _, other := range [][]byte{own, Origin{Table: "topics"}.mark(doc)} {
		_, _, err := ReadTableFile("consumerOffset", other)
		require.ErrorIs(t, err, ErrChecksum, "the content of another file")
	}

	released := fmt.Sprintf(`%s,"tableLog":{"next":5,"pos":1234,"size":99,"tag":-7,"sum":%d}}`, doc[:len(doc)-1], crc32.ChecksumIEEE(doc))
	_, got, err := ReadTableFile("consumerOffset", []byte(released))
	require.NoError(t, err)
	require.Equal(t, from.Mark, got.Mark)
	for _, foreign := range []string{string(doc), `{"offsetTable":{"T@G":{0:1}}}`, `{"topicConfigTable":{"a":{},"tableLog":{"perm":6}}}`} {
		_, got, err := ReadTableFile("consumerOffset", []byte(foreign))
		require.NoError(t, err)
		require.Nil(t, got)
	}
}

// Proves that the mark of a file is told from what another program has made of it.
func TestOriginOfFiles(t *testing.T) {
	doc := []byte("{\n\t\"dataVersion\":{},\n\t\"t\":{\n\t\t\"a\":1\n\t}\n}")
	from := Origin{Mark: tablelog.Mark{Next: 5, Pos: 1234, Size: 99, Tag: -7}, Elsewhere: true}
	marked := from.mark(doc)
	require.True(t, json.Valid(marked))
	text, got := SplitOrigin(marked)
	require.Equal(t, string(doc), string(text))
	require.Equal(t, from.Mark, got.Mark)
	require.True(t, got.Elsewhere)
	for _, other := range []string{string(doc), strings.Replace(string(marked), `"a":1`, `"a":2`, 1), `{}`, ``, `{"tableLog":`, string(marked[:len(marked)-3])} {
		_, got := SplitOrigin([]byte(other))
		require.Nil(t, got, other)
	}
}
