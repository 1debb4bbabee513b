// Package transaction keeps transactional messages (org.apache.rocketmq.broker.transaction). A half message waits in a
// system topic until its producer commits or rolls it back. If the producer does neither, the broker sends a check to
// its group.
//
// The files have Apache's form:
//
//   - [format.HalfTopic] has the half messages. Each check writes the message again at the end of the queue, and adds one to
//     [PropCheckTimes].
//   - [OpTopic] names the finished half messages, by queue offset.
//   - The offsets of [Group] in both topics are the start for the next master.
//   - [format.GivenUpTopic] has the half messages that were checked too often, or have waited too long for a producer.
//
// Memory has one bit for each half message after the oldest open one. So the first outcome wins: a second one finds the
// bit set. After a crash between a committed message and its op record, the index finds the message.
//
// service.go has the service and the interface to the broker; end.go ends transactions; check.go checks them; begin.go
// loads the transactions of earlier masters.
package transaction
