"""Does what the lines of its input say, see five_test.go. Arguments: the endpoints, and the topic of transactions."""
import os
import os
import sys
import threading
import time

from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, LitePushConsumer, Message, MessageListener, Producer,
                      PushConsumer, SimpleConsumer, TransactionChecker, TransactionResolution)

to = ClientConfiguration(sys.argv[1], Credentials(), os.environ.get("NAMESPACE", ""))
consumers = {}
messages = {}
speaking = threading.Lock()


def say(line):
    with speaking:
        print(line.replace("\n", " "), flush=True)


def got(group, m):
    name = str(id(m))
    messages[name] = m
    say(f"got group={group} body={m.body.decode()} attempt={m.delivery_attempt} message={name} tag={m.tag or ''} key={','.join(m.keys)} "
        f"property={m.properties.get('property', '')} priority={m.priority}")


class Checker(TransactionChecker):
    def check(self, message):
        return TransactionResolution.COMMIT if message.body.startswith(b"commit") else TransactionResolution.ROLLBACK


class Listener(MessageListener):
    def __init__(self, group):
        self.group = group

    def consume(self, message):
        got(self.group, message)
        return ConsumeResult.FAILURE if message.body.startswith(b"bad") else ConsumeResult.SUCCESS


def message(a):
    m = Message()
    m.topic, m.body = a["topic"], a["body"].encode()
    if "tag" in a:
        m.tag = a["tag"]
    if "key" in a:
        m.keys = a["key"]
    if "property" in a:
        m.add_property("property", a["property"])
    if "order" in a:
        m.message_group = a["order"]
    if "priority" in a:
        m.priority = int(a["priority"])
    if "lite" in a:
        m.lite_topic = a["lite"]
    if "delay" in a:
        m.delivery_timestamp = int(time.time() + int(a["delay"]) / 1000) + 1  # it takes whole seconds
    return m


def run(what, a):
    if what == "send":
        return " recall=" + str(producer.send(message(a)).recall_handle)
    if what == "transact":
        tx = producer.begin_transaction()
        producer.send(message(a), tx)
        if a["end"] == "commit":
            tx.commit()
        elif a["end"] == "rollback":
            tx.rollback()
    elif what == "recall":
        producer.recall_message(a["topic"], a["handle"])
    elif what in ("simple", "push"):
        topics = {a["topic"]: FilterExpression(a.get("tag", "*"))}
        if what == "simple":
            c = SimpleConsumer(to, a["group"], topics, await_duration=5)
        else:
            c = PushConsumer(to, a["group"], Listener(a["group"]), topics)
        c.startup()
        consumers[a["group"]] = c
    elif what == "lite":
        consumers[a["group"]] = LitePushConsumer(to, a["of"], a["topic"], Listener(a["group"]))
        consumers[a["group"]].startup()
    elif what == "subscribe":
        consumers[a["group"]].subscribe_lite(a["lite"])
    elif what == "unsubscribe":
        consumers[a["group"]].unsubscribe_lite(a["lite"])
    elif what == "receive":
        for m in consumers[a["group"]].receive(16, int(a["invisible"])) or []:
            got(a["group"], m)
    elif what == "ack":
        consumers[a["group"]].ack(messages[a["message"]])
    elif what == "hide":
        consumers[a["group"]].change_invisible_duration(messages[a["message"]], int(a["invisible"]))
    elif what == "close":
        consumers.pop(a["group"]).shutdown()
    else:
        raise ValueError(what)
    return ""


producer = Producer(to, (sys.argv[2],), checker=Checker())
producer.startup()
say("ok")
for line in sys.stdin:
    words = line.split()
    try:
        say("ok" + run(words[0], dict(w.split("=", 1) for w in words[1:])))
    except Exception as e:
        say(f"error {type(e).__name__} {e}")
os._exit(0)  # its threads go on for a while
