package rmqtest_test

import (
	"context"
	"testing"

	"rmq/client"
	"rmq/rmqtest"
)

func TestOrderArrives(t *testing.T) {
	srv := rmqtest.Start(t)
	c, err := client.New(client.Options{NameServers: srv.NameServer})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.WithoutCancel(t.Context())) })

	p, err := c.NewProducer(client.ProducerOptions{Group: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	sent, err := p.Send(t.Context(), &client.Message{Topic: "Orders", Body: []byte("tea")})
	if err != nil {
		t.Fatal(err)
	}
	got, err := c.Admin().MessageAt(t.Context(), sent.Queue, sent.QueueOffset)
	if err != nil || string(got.Body) != "tea" {
		t.Fatal(got, err)
	}
}
