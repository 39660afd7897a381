use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use catga_broker::{Entry, Topic};
use catga_core::{NO_CONTEXT, StreamName};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;

use super::inbox::CATEGORY;
use super::intake::{Interruption, MessageOrigin, MessageOutcome};
use super::{Intake, with_call_timeout};
use crate::agenda::stored::{encode, read};
use crate::commit::Writes;
use crate::race::yield_now;

/// The wait between two checks for new partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

/// The minimum interval between offset commits for ignored messages.
const IGNORED_INTERVAL: Duration = Duration::from_secs(1);

impl Intake<'_> {
    /// Reads all partitions concurrently, and each in order.
    pub(super) async fn take_topic(&self, topic: &dyn Topic) {
        let (mut known, mut readers) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            let wait = if known.is_empty() { Duration::ZERO } else { DISCOVERY_INTERVAL };
            let discovered = {
                let reading = async {
                    readers.by_ref().count().await;
                    pending::<Infallible>().await
                };
                match select(pin!(self.discover(topic, wait)), pin!(reading)).await {
                    Either::Left((discovered, _)) => discovered,
                    Either::Right((never, _)) => match never {},
                }
            };
            let Ok(partitions) = discovered else { break };
            for partition in partitions {
                if known.insert(partition.clone()) {
                    readers.push(async move {
                        let read = || self.read_partition(topic, &partition);
                        self.keep_reading(&partition, read).await;
                    });
                }
            }
        }
        readers.count().await;
    }

    /// Returns at least one partition, after `wait`.
    async fn discover(
        &self,
        topic: &dyn Topic,
        wait: Duration,
    ) -> Result<Vec<String>, Interruption> {
        self.sleep(wait).await?;
        loop {
            let error =
                match self.while_owned(with_call_timeout(self.host(), topic.partitions())).await? {
                    Ok(partitions) if partitions.is_empty() => "it has no partitions".to_owned(),
                    Ok(partitions) => {
                        self.target.monitor.recovered("");
                        return Ok(partitions);
                    }
                    Err(error) => error.to_string(),
                };
            self.wait_after("", error).await?;
        }
    }

    /// Consumes messages from the recorded offset. Each effect records the next offset, on condition that the record
    /// is unchanged. So no message takes effect twice, even if two nodes act as the owner.
    async fn read_partition(
        &self,
        topic: &dyn Topic,
        partition: &str,
    ) -> Result<Infallible, Interruption> {
        let (committer, monitor) = (&self.agenda.committer, &self.target.monitor);
        let key = StreamName::new(CATEGORY, &(self.target.inbox.name, partition));
        let (mut written, from) = read::<u64>(&*committer.journal, &key).await?.unzip();
        let entries =
            with_call_timeout(self.host(), topic.read(partition, from.unwrap_or_default()));
        let mut entries = self.while_owned(entries).await??;
        let mut ignored_until = Duration::ZERO;
        loop {
            let Entry { offset, behind, message } = self.next(partition, &mut entries).await?;
            monitor.set_behind(partition, behind.saturating_add(1));
            let mut writes = Writes::default();
            writes.require(key.clone(), written);
            writes.put(key.clone(), encode(&offset.saturating_add(1)));
            let (name, fence) = (format!("message `{partition}@{offset}`"), Some((&key, written)));
            let origin = MessageOrigin { partition, name, fence, writes: writes.clone() };
            match self.take(&message, origin).await? {
                MessageOutcome::Recorded(at) => written = Some(at),
                MessageOutcome::Ignored if self.host().now() < ignored_until => yield_now().await,
                MessageOutcome::Ignored | MessageOutcome::Duplicate => {
                    let at = committer.commit_writes(writes, &NO_CONTEXT).await?;
                    written = Some(at.ok_or_else(Interruption::moved)?);
                    ignored_until = self.host().now().saturating_add(IGNORED_INTERVAL);
                }
            }
            monitor.set_behind(partition, behind);
            monitor.recovered(partition);
        }
    }
}
