package broker

import (
	"context"

	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/ops/convert"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// Convert copies a store into the directory of the first member of a new raft group. The other members start empty.
// It only reads the source.
//
// Records keep their queue offsets and store times. They get new positions, all beyond the end of the old log, so that
// an old offset message id never finds another message. All metadata goes into the log, where every member finds it.
func Convert(ctx context.Context, o convert.ConvertOptions) (*convert.Converted, error) {
	return convert.Run(ctx, o, blank().tables.Specs())
}

// VerifyFiles checks the files that a broker keeps in its store beside those of the engine: metadata, epochs, raft's
// files and the index of lite topics. It changes nothing. The result is for [storetool.VerifyOptions.Others].
func VerifyFiles(fsys vfs.FS, root string) (findings []storetool.Finding) {
	return convert.VerifyFiles(fsys, root, blank().tables.Specs())
}

// SupportedCodes returns the requests that a broker answers, and those that it refuses by name, in no order.
func SupportedCodes() (answered, refused []codec.RequestCode) {
	blank().mux.Routes.Each(func(code codec.RequestCode, r *rpc.Route) {
		if r.Refusal != nil {
			refused = append(refused, code)
		} else {
			answered = append(answered, code)
		}
	})
	return answered, refused
}

// Rights returns the right that each request needs.
func Rights() map[codec.RequestCode]acl.Right {
	all := map[codec.RequestCode]acl.Right{}
	blank().mux.Routes.Each(func(code codec.RequestCode, r *rpc.Route) {
		if r.Refusal == nil {
			all[code] = r.Right
		}
	})
	return all
}

// blank returns a broker that cannot start. It has the routes and tables of every broker.
func blank() *Broker {
	return assemble(Options{})
}

// CheckTopicAttributes returns an error if a new topic cannot have these attributes. Their keys have no sign.
func CheckTopicAttributes(attributes map[string]string) error {
	changes := map[string]string{}
	for key, value := range attributes {
		changes["+"+key] = value
	}
	_, err := metadata.AlterAttributes(nil, changes)
	return err
}
