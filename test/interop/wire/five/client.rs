//! Does what the lines of its input say, see five_test.go. Arguments: the endpoints, and the topic of transactions.
use std::collections::HashMap;
use std::error::Error;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rocketmq::conf::{ClientOption, ProducerOption, SimpleConsumerOption};
use rocketmq::model::common::{FilterExpression, FilterType};
use rocketmq::model::message::{Message, MessageBuilder, MessageView};
use rocketmq::model::transaction::{Transaction, TransactionResolution};
use rocketmq::{Producer, SimpleConsumer};
use tokio::io::{AsyncBufReadExt, BufReader};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;
type Fields = HashMap<String, String>;

/// A consumer with what it has subscribed to.
struct Consumer {
    client: SimpleConsumer,
    group: String,
    topic: String,
    tag: String,
}

impl Consumer {
    async fn start(endpoints: &str, a: &Fields) -> Outcome<Consumer> {
        let mut option = SimpleConsumerOption::default();
        option.set_topics(vec![a["topic"].clone()]);
        option.set_consumer_group(a["group"].clone());
        let mut client = SimpleConsumer::new(option, to(endpoints))?;
        client.start().await?;
        let tag = a.get("tag").cloned().unwrap_or("*".into());
        Ok(Consumer { client, group: a["group"].clone(), topic: a["topic"].clone(), tag })
    }

    async fn receive(&self, most: i32, invisible: u64) -> Outcome<Vec<(String, MessageView)>> {
        let filter = FilterExpression::new(FilterType::Tag, self.tag.clone());
        let all = self.client.receive_with(&self.topic, &filter, most, Duration::from_secs(invisible)).await?;
        Ok(all.into_iter().map(|m| (self.got(&m), m)).collect())
    }

    /// Says that a message has come, and returns its name.
    fn got(&self, m: &MessageView) -> String {
        let name = format!("{}/{}", m.message_id(), m.delivery_attempt());
        let property = m.properties().get("property").cloned().unwrap_or_default();
        println!(
            "got group={} body={} attempt={} message={name} tag={} key={} property={property}",
            self.group, body(m), m.delivery_attempt(), m.tag().unwrap_or_default(), m.keys().join(",")
        );
        name
    }

    /// Does what a push consumer does, which this client does not have. A message that fails is not acknowledged, and comes before the next one
    /// of an ordered group: so it takes one at a time.
    async fn listen(self) {
        loop {
            match self.receive(1, 10).await {
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await, // the broker has gone
                Ok(all) => {
                    for (_, m) in all.iter().filter(|(_, m)| !body(m).starts_with("bad")) {
                        let _ = self.client.ack(m).await; // else it comes again
                    }
                }
            }
        }
    }
}

fn to(endpoints: &str) -> ClientOption {
    let mut option = ClientOption::default();
    option.set_access_url(endpoints.replace(';', ","));
    option.set_long_polling_timeout(Duration::from_secs(5));
    option
}

fn body(m: &MessageView) -> String {
    String::from_utf8_lossy(m.body()).into_owned()
}

fn message(a: &Fields, transaction: bool) -> Outcome<impl Message + use<>> {
    let mut m = MessageBuilder::builder().set_topic(a["topic"].clone()).set_body(a["body"].clone().into_bytes());
    if let Some(tag) = a.get("tag") {
        m = m.set_tag(tag);
    }
    if let Some(key) = a.get("key") {
        m = m.set_keys(vec![key]);
    }
    if let Some(property) = a.get("property") {
        m = m.set_properties(HashMap::from([("property", property)]));
    }
    if let Some(order) = a.get("order") {
        m = m.set_message_group(order);
    }
    if let Some(delay) = a.get("delay") {
        let due = SystemTime::now().duration_since(UNIX_EPOCH)? + Duration::from_millis(delay.parse()?);
        m = m.set_delivery_timestamp(due.as_secs() as i64 + 1); // it takes whole seconds
    }
    if transaction {
        m = m.enable_transaction();
    }
    Ok(m.build()?)
}

struct Program {
    endpoints: String,
    producer: Producer,
    consumers: HashMap<String, Consumer>,
    messages: HashMap<String, MessageView>,
}

impl Program {
    async fn run(&mut self, what: &str, a: &Fields) -> Outcome<()> {
        match what {
            "send" => {
                self.producer.send(message(a, false)?).await?;
            }
            "transact" => {
                let tx = self.producer.send_transaction_message(message(a, true)?).await?;
                match a["end"].as_str() {
                    "commit" => tx.commit().await?,
                    "rollback" => tx.rollback().await?,
                    _ => {}
                }
            }
            "simple" => {
                self.consumers.insert(a["group"].clone(), Consumer::start(&self.endpoints, a).await?);
            }
            "push" => {
                tokio::spawn(Consumer::start(&self.endpoints, a).await?.listen());
            }
            "receive" => self.messages.extend(self.consumers[&a["group"]].receive(16, a["invisible"].parse()?).await?),
            "ack" => self.consumers[&a["group"]].client.ack(&self.messages[&a["message"]]).await?,
            "close" => self.consumers.remove(&a["group"]).ok_or("no such consumer")?.client.shutdown().await?,
            _ => return Err(format!("this client cannot {what}").into()),
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let args: Vec<String> = std::env::args().collect();
    let mut option = ProducerOption::default();
    option.set_topics(vec![args[2].clone()]);
    let check = |_, m: MessageView| match body(&m).starts_with("commit") {
        true => TransactionResolution::COMMIT,
        false => TransactionResolution::ROLLBACK,
    };
    let mut producer = Producer::new_transaction_producer(option, to(&args[1]), Box::new(check))?;
    producer.start().await?;
    let mut p = Program { endpoints: args[1].clone(), producer, consumers: HashMap::new(), messages: HashMap::new() };
    println!("ok");
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (what, rest) = line.split_once(' ').unwrap_or((&line, ""));
        let a = rest.split(' ').filter_map(|w| w.split_once('=')).map(|(k, v)| (k.into(), v.into())).collect();
        match p.run(what, &a).await {
            Ok(()) => println!("ok"),
            Err(e) => println!("error {}", e.to_string().replace('\n', " ")),
        }
    }
    std::process::exit(0) // its tasks go on
}
