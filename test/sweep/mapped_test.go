//go:build sweep

package sweep

import (
	"errors"
	"io"

	"rmq/internal/base/vfs"
)

// The rest of the suite also builds in trees without mapped reads.
func init() { calls = append(calls, "mapped") }

// view counts each extent that is loaded as a read. The view of a heap is a copy, so a fault can change its bytes.
type view struct {
	vfs.View
	f *file
}

func (f *file) View(off, n int64) (vfs.View, error) {
	v, err := f.File.View(off, n)
	if err != nil {
		return nil, err
	}
	return &view{v, f}, nil
}

func (v *view) Load(extents []vfs.Extent) error {
	if err := v.View.Load(extents); err != nil {
		return err
	}
	for _, e := range extents {
		// The mapping of a short file ends in zeros, without an error.
		if _, err := v.f.d.spoil("mapped", v.f.Name(), v.Bytes()[e.From:e.To]); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	return nil
}
