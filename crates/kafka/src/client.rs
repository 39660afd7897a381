//! Creates the clients of librdkafka, and their threads. All else in this module blocks.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use catga_broker::Unavailable;
use rdkafka::client::Client;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{ClientConfig, ClientContext};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::context::Context;
use crate::survey::stopped;
use crate::{Kafka, KafkaTopic};

/// The timeouts of the attempts to get metadata. After each, the client's events show whether a retry can help.
const METADATA_TIMEOUTS_MS: [u64; 4] = [500, 1_000, 2_000, 4_000];

pub(crate) type Consumer = Arc<BaseConsumer<Context>>;

/// Creates the clients for one topic.
pub(crate) struct Connector {
    cluster: Kafka,
    pub(crate) topic: String,
    /// The program's runtime, on which it makes tokens.
    runtime: Handle,
}

impl Connector {
    /// Runs `work` on a detached thread.
    pub(crate) fn spawn(
        name: &str,
        cluster: &Kafka,
        topic: &str,
        work: impl FnOnce(Self) + Send + 'static,
    ) -> Result<(), Unavailable> {
        let runtime = Handle::try_current().map_err(Unavailable::new)?;
        let connector = Self { cluster: cluster.clone(), topic: topic.to_owned(), runtime };
        let thread = thread::Builder::new().name(name.to_owned()).spawn(|| work(connector));
        thread.map(drop).map_err(|error| Unavailable::new(format!("no thread: {error}")))
    }

    /// Runs `work` on a new thread, and returns its result.
    pub(crate) async fn call<T: Send + 'static>(
        topic: &KafkaTopic,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, Unavailable> {
        let (tx, rx) = oneshot::channel();
        Self::spawn("kafka-connect", &topic.cluster, &topic.name, move |client| {
            drop(tx.send(work(&client)))
        })?;
        rx.await.map_err(|_| stopped())?.map_err(Unavailable::new)
    }

    /// A client with these further properties. It reads the TLS files.
    pub(crate) fn create<T: FromClientConfigAndContext<Context>>(
        &self,
        properties: &[(&str, &str)],
    ) -> Result<(T, Context), String> {
        let mut config = self.cluster.config(properties)?;
        let _anchors = self.cluster.tls.as_ref().and_then(|tls| tls.add_anchors(&mut config));
        config.set_log_level(RDKafkaLogLevel::Debug);
        let context = Context::new(self.cluster.login.clone(), self.runtime.clone());
        Ok((config.create_with_context(context.clone()).map_err(without_value)?, context))
    }

    pub(crate) fn consumer(&self, properties: &[(&str, &str)]) -> Result<Consumer, String> {
        let own = [("enable.auto.commit", "false"), ("enable.auto.offset.store", "false")];
        let consumer = Arc::new(self.create(&[&own, properties].concat())?.0);
        serve(&consumer);
        Ok(consumer)
    }

    /// The leader of each partition of the topic, or -1. `serve` passes the events of `client` to `context`.
    pub(crate) fn leaders<C: ClientContext>(
        &self,
        client: &Client<C>,
        context: &Context,
        serve: impl Fn(),
    ) -> Result<Vec<i32>, String> {
        let outages_before = context.heard.lock().outages;
        let mut answer = None;
        for timeout in METADATA_TIMEOUTS_MS.map(Duration::from_millis) {
            answer = client.fetch_metadata(Some(&self.topic), timeout).ok();
            if answer.is_some() {
                break;
            }
            serve();
            let heard = context.heard.lock();
            // One outage proves nothing: the client tries only one address of a name at a time.
            if heard.is_login_refused || heard.outages > outages_before + 1 {
                break;
            }
        }
        let metadata = answer.ok_or_else(|| context.explain("no broker answers"))?;
        // A token that could not be renewed counts as a refusal, although the former one still holds.
        context.heard.lock().is_login_refused = false;
        let topic = metadata.topics().first().ok_or(NO_TOPIC)?;
        match topic.error().map(RDKafkaErrorCode::from) {
            Some(RDKafkaErrorCode::UnknownTopicOrPartition) => return Err(NO_TOPIC.to_owned()),
            Some(error) => return Err(error.to_string()),
            None if topic.partitions().is_empty() => return Err(NO_TOPIC.to_owned()),
            None => {}
        }
        let mut partitions = Vec::from_iter(topic.partitions());
        partitions.sort_by_key(|partition| partition.id());
        Ok(partitions.iter().map(|partition| partition.leader()).collect())
    }
}

const NO_TOPIC: &str = "there is no such topic: create it, or let the user describe it";

/// Passes all waiting events of `consumer` to its context.
pub(crate) fn serve(consumer: &Consumer) {
    let events = || consumer.context().heard.lock().events;
    loop {
        let before = events();
        // It returns nothing after an event of the log, too.
        if consumer.poll(Duration::ZERO).is_none() && events() == before {
            return;
        }
    }
}

/// Checks the properties, without a connection.
pub(crate) fn check(config: &ClientConfig) -> Result<(), String> {
    config.create_native_config().map(drop).map_err(without_value)
}

/// The value of a property may be a password.
fn without_value(error: KafkaError) -> String {
    match error {
        KafkaError::ClientConfig(_, _, name, _) => format!("librdkafka refuses its `{name}`"),
        KafkaError::Nul(_) => "its brokers, its login or its properties contain a NUL".to_owned(),
        other => other.to_string(),
    }
}
