use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::stream::RetentionPolicy;
use catga_broker::{Entries, Entry, Source, Topic, Unavailable};
use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::try_unfold;

use super::JetStream;
use super::pull::{PullMessages, PulledMessage, received};

/// How long the server keeps an ephemeral consumer without pull requests.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(120);

/// A stream that an inbox reads in order, from [`JetStream::stream`].
#[derive(Clone, Debug)]
pub struct JetStreamStream {
    servers: JetStream,
    name: String,
    /// Empty for all subjects.
    filter: String,
}

impl JetStreamStream {
    pub(super) fn new(servers: JetStream, name: &str) -> Self {
        Self { servers, name: name.trim().to_owned(), filter: String::new() }
    }

    /// Reads only the messages of `subject`, which may have wildcards.
    #[must_use]
    pub fn filter(self, subject: &str) -> Self {
        Self { filter: subject.trim().to_owned(), ..self }
    }

    /// Reads with an ephemeral consumer, without acknowledgements.
    async fn read_from(&self, from: u64) -> Result<Entries, Unavailable> {
        let (connection, context) = self.servers.connect().await?;
        let stream = context.get_stream(&self.name).await.map_err(Unavailable::new)?;
        let info = stream.cached_info();
        if info.config.retention != RetentionPolicy::Limits {
            return Err(Unavailable::new(
                "it removes messages once they are delivered: read them with `JetStream::consumer`",
            ));
        }
        let (first, end) = (info.state.first_sequence, info.state.last_sequence + 1);
        if from > end {
            return Err(Unavailable::beyond_end(self, from, end));
        }
        if (1..first).contains(&from) {
            let stream = &self.name;
            tracing::error!(
                stream,
                from,
                first,
                "the stream has removed messages that were not read"
            );
        }
        let config = pull::Config {
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence: from.max(1) },
            ack_policy: AckPolicy::None,
            filter_subject: self.filter.clone(),
            inactive_threshold: INACTIVE_THRESHOLD,
            num_replicas: 1,
            memory_storage: true,
            ..pull::Config::default()
        };
        let consumer = stream.create_consumer(config).await.map_err(Unavailable::new)?;
        Ok(try_unfold((PullMessages::start(connection, consumer).await?, 0), next_entry).boxed())
    }
}

/// Returns the next entry. Fails on a gap in the consumer sequence after `delivered`, which means a lost delivery.
async fn next_entry(
    (mut pull, delivered): (PullMessages, u64),
) -> Result<Option<(Entry, (PullMessages, u64))>, Unavailable> {
    loop {
        match pull.next().await? {
            PulledMessage::Idle(info) if info.delivered.consumer_sequence == delivered => {}
            PulledMessage::Idle(_) => break,
            PulledMessage::Message(message) => {
                let info = message.info().map_err(Unavailable::new)?;
                if info.consumer_sequence != delivered + 1 {
                    break;
                }
                let (offset, behind) = (info.stream_sequence, info.pending);
                let entry = Entry { offset, behind, message: received(&message) };
                return Ok(Some((entry, (pull, delivered + 1))));
            }
        }
    }
    Err(Unavailable::new("a delivery has not arrived; reading again"))
}

impl Topic for JetStreamStream {
    fn check(&self) -> Result<(), String> {
        self.servers.check(&[&self.name])
    }

    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>> {
        Box::pin(ready(Ok(vec![self.name.clone()])))
    }

    fn read<'a>(&'a self, _: &'a str, from: u64) -> BoxFuture<'a, Result<Entries, Unavailable>> {
        Box::pin(self.read_from(from))
    }
}

impl From<JetStreamStream> for Source {
    fn from(stream: JetStreamStream) -> Self {
        Self::Topic(Arc::new(stream))
    }
}

impl fmt::Display for JetStreamStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stream {} at {}", self.name, self.servers.0)
    }
}
