// Package client lets a Go program send, receive and administer messages of a RocketMQ cluster:
// ours, or Apache's 4.9 and 5.x.
//
// A [Client] is one participant of the cluster: one client id, one pool of connections, one
// heartbeat. Producers, consumers and admin calls are made from it and share all three:
//
//	c, err := client.New(client.Options{NameServers: "127.0.0.1:9876"})
//	p, err := c.NewProducer(client.ProducerOptions{Group: "orders"})
//	res, err := p.Send(ctx, &client.Message{Topic: "Orders", Body: body})
//	...
//	err = c.Close(ctx) // closes what was made from it, and waits
//
// There are no globals: two clients in a process are independent, and a program that
// wants two consumers of one group makes two clients. Everything that can block takes a context
// first. Goroutines belong to the client and end with it.
//
// A send whose response was lost, or that the broker stored without the durability it was asked for, returns an
// [*UnknownOutcomeError]: the message may be there. Any other error of a send means that it is not.
//
// # Guarantees
//
// These hold with default options, for every kind of producer and consumer. docs/CLIENT.md has their limits.
//
//  1. At least once. An offset is committed only for messages that the application has finished: its [Handler] has returned, or
//     it has called Poll or Commit after [PullConsumer.Poll]. Every position is fixed and stored when Start, Subscribe or
//     Assign returns. A queue that appears later is read from its beginning.
//  2. Order. Messages that one goroutine sends with one key ([ByShardingKey]) are stored in that order, with or without
//     AutoBatch. The exception is a message with an unknown outcome, which may be stored after later ones.
//  3. Every call ends within its timeout, counted from the call. The exceptions are back-pressure, which the context bounds:
//     [Producer.SendAsync] waits for room, and sends wait for a quota. A callback or a handler may call anything.
//  4. Memory is bounded for the whole client: 64 MiB for consumers, unpacked and with the responses on their way, and 64 MiB for
//     producers. Pulls and batches shrink on a slow link.
//  5. One sick broker, queue or topic holds up no other, at the start as well, and neither does a topic or consumer group at its
//     quota. A changed route costs a refresh, not a failed send.
//  6. AutoBatch is no worse than plain sends. It learns the limit of the broker, and mixed sizes do not break its batches.
//
// # Locks
//
// The locks balancing and link.beating come before PushConsumer.locking. These are held over requests; each mu is a
// leaf, except that intake.mu comes after those of consumers, and lane.mu before Producer.mu, which comes before the rest.
//
// # Files
//
//	client options errors call namesrv uniqueid
//		the client itself; requests to brokers and name servers; unique keys
//	link heartbeat
//		the state of each address, and calls to several brokers; registration
//	crew
//		the goroutines that run the application's code
//	route external fault leaderwatch
//		the brokers of a topic; their addresses on another network; slow ones; a leader that falls silent
//	message selector
//		messages; the choice of a queue
//	producer producer_* request trace
//		sends. Those of SendAsync and AutoBatch pass producer_gather, producer_view (which lane), producer_room (back-pressure),
//		producer_lane and producer_batch (when, and how many), producer_async and producer_callbacks.
//		producer_outlet has the window for a broker; producer_echo, producer_drain and producer_quota find the reason for a delay
//	receipt
//		the cheap outcome of a send
//	transaction recall
//		sends with an outcome to come; timed messages taken back
//	pullconsumer readahead
//		a consumer that polls
//	pushconsumer pushconsumer_* processqueue
//		a consumer with a handler, at once or in order
//	consumer_options consumestats
//		the options of both consumers; their figures
//	rebalance allocate subscription starts
//		which member of a group reads which queue, and where it begins
//	pull pullwatch offsets offsetstore members
//		the requests of both consumers for a queue; the messages of an inner batch
//	intake intake_watch window
//		the share of each queue in memory and links; late pulls; the bytes that a link carries
//	incoming
//		requests of brokers to this client
//	admin admin_* stored deadletters
//		calls for operators and tools
//
// The matching Java classes: MQClientInstance (Client), DefaultMQProducer (Producer),
// DefaultMQPushConsumer (PushConsumer), DefaultLitePullConsumer (PullConsumer), DefaultMQAdminExt
// (Admin).
package client
