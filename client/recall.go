package client

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	"rmq/internal/wire/codec"
)

// Recall takes back a message that was sent with DeliverAt and is not due yet. handle comes from its [SendResult].
// The broker needs recallMessageEnable=true. It answers when the recall is stored, so a message that is due at that
// moment may still be delivered.
func (p *Producer) Recall(ctx context.Context, topic, handle string) error {
	plain, err := base64.URLEncoding.DecodeString(handle)
	fields := strings.Split(string(plain), " ")
	if err != nil || len(fields) < 5 {
		return &LimitError{"recall handle", fmt.Sprintf("%q is none", handle), "give SendResult.RecallHandle"}
	}

	ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout)
	defer cancel()
	if _, err := p.c.publishRoute(ctx, topic, p.opt.NewTopicQueues); err != nil {
		return err
	}

	brokerName := fields[2]
	h := &codec.RecallMessageHeader{
		Group:  p.opt.Group,
		Topic:  topic,
		Handle: handle,
	}
	_, err = p.c.callMaster(ctx, brokerName, codec.RequestRecallMessage, h, nil)
	return err
}
