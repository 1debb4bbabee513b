package overview

import (
	"context"
	"errors"
	"fmt"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
)

// Each calls f for 0 to n-1, for many at once, and joins the errors in that order. A panic of f is an error: the
// console only looks at a cluster, and must not end the broker that it runs in.
func Each(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	errs := make([]error, n)
	run.Each(n, func(i int) {
		defer func() {
			if v := recover(); v != nil {
				errs[i] = fmt.Errorf("BUG: %v", v)
			}
		}()
		errs[i] = f(ctx, i)
	})
	return errors.Join(errs...)
}

// Ask sends a request to the broker at addr, with about as its body unless that is nil. It decodes the body of the
// answer, if there is one, into body.
func Ask(
	ctx context.Context,
	a *client.Admin,
	addr string,
	code codec.RequestCode,
	header, about, body any,
) error {
	var text []byte
	if about != nil {
		text = codec.EncodeBody(about)
	}
	resp, err := codec.Invoke(ctx, a, addr, code, header, text)
	if err == nil {
		err = resp.Err()
	}
	if err == nil && body != nil && len(resp.Body) > 0 {
		err = codec.DecodeBody(resp.Body, body)
	}
	return err
}
