# Speaks with a cluster through the C++ client of Apache, in the build that its makers publish with their Python client: sends messages of
# each kind to a topic and consumes them in order. Prints SENT or GOT and the body of each message.
import os
import sys
import threading

from rocketmq.client import ConsumeStatus, Message, Producer, PushConsumer, TransactionMQProducer, TransactionStatus

namesrv, topic, access_key, secret_key = sys.argv[1:]


def started(member):
    member.set_namesrv_addr(namesrv)
    member.set_session_credentials(access_key, secret_key, "")
    member.start()
    return member


def message(body):
    m = Message(topic)
    m.set_keys(body)
    m.set_tags("T")
    m.set_body(body)
    return m


def say(*words):
    os.write(1, (" ".join(words) + "\n").encode())  # one write, since the consumer has several threads


producer = started(Producer("CppProducer"))
for i in range(20):
    producer.send_sync(message("sync-%02d" % i))
    say("SENT", "sync-%02d" % i)
producer.shutdown()

orderly = started(Producer("CppOrderlyProducer", orderly=True))
for i in range(20):
    orderly.send_orderly_with_sharding_key(message("order-%02d" % i), "one")
    say("SENT", "order-%02d" % i)
orderly.shutdown()

# The outcome of the last one is asked for later.
transactions = started(TransactionMQProducer("CppTransactions", lambda _: TransactionStatus.COMMIT))
for name, outcome in ("commit", TransactionStatus.COMMIT), ("rollback", TransactionStatus.ROLLBACK), ("check", TransactionStatus.UNKNOWN):
    transactions.send_message_in_transaction(message(name), lambda _, __, outcome=outcome: outcome)
    if name != "rollback":
        say("SENT", name)

left = threading.Semaphore(0)


def take(m):
    say("GOT", m.body.decode())
    left.release()
    return ConsumeStatus.CONSUME_SUCCESS


consumer = PushConsumer("CppConsumer", orderly=True)
consumer.subscribe(topic, take, "T")
started(consumer)
for _ in range(42):
    if not left.acquire(timeout=60):
        say("MISSING")
        break
consumer.shutdown()
transactions.shutdown()
os._exit(0)  # threads of the client may go on
