package storetool

import "rmq/internal/base/vfs"

// nextData returns pos: holes are read like other zeros here.
func nextData(_ vfs.File, pos, _ int64) int64 { return pos }
