//! Reads a topic for an inbox: lists its partitions, and runs a [`PartitionIntake`] for each of them.
//!
//! The partitions are read concurrently, and each in order. The list is fetched again from time to time, since a topic
//! may get more partitions. If a new inbox is not to begin at the oldest messages, this file also records its first
//! offsets.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{Topic, Unavailable};
use catga_host::BoxFuture;
use catga_vocabulary::NO_CONTEXT;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::intake::{Intake, Interruption};
use super::partition::PartitionIntake;
use super::partition_record::{PartitionRecord, offset_moved};
use crate::base::race::race;
use crate::command::commit::Writes;
use crate::command::stored::read;
use crate::subscribers::bridges::with_call_timeout;

/// The wait between two checks for new partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

impl Intake<'_> {
    /// Reads all partitions of `topic`, until this node no longer owns the inbox.
    pub(super) async fn take_topic(&self, topic: &dyn Topic) {
        let mut known_partitions = BTreeSet::new();
        let mut readers = FuturesUnordered::<BoxFuture<'_, ()>>::new();
        loop {
            let wait =
                if known_partitions.is_empty() { Duration::ZERO } else { DISCOVERY_INTERVAL };
            let run_readers = async {
                while readers.next().await.is_some() {}
                pending::<Infallible>().await
            };
            // `run_readers` never ends, so the race always ends with the discovery.
            let Err(discovered) = race(self.discover(topic, wait), run_readers).await;
            // The discovery fails only if this node no longer owns the inbox.
            let Ok(partitions) = discovered else { break };

            for partition in partitions {
                if known_partitions.insert(partition.clone()) {
                    let reader = PartitionIntake::new(self, topic, partition);
                    readers.push(Box::pin(reader.run()));
                }
            }
        }

        // The readers are not dropped, so that each completes the command that it is running.
        while readers.next().await.is_some() {}
    }

    /// Sleeps for `wait`, and then lists the partitions of `topic`. Retries until it has found at least one.
    async fn discover(
        &self,
        topic: &dyn Topic,
        wait: Duration,
    ) -> Result<Vec<String>, Interruption> {
        self.sleep(wait).await?;

        let work = self.lane(None).work;
        loop {
            let error = match race(self.stopped(), self.list_partitions(topic)).await? {
                Ok(partitions) if partitions.is_empty() => "it has no partitions".to_owned(),
                Ok(partitions) => {
                    work.recovered();
                    return Ok(partitions);
                }
                Err(error) => error.to_string(),
            };
            self.back_off(&work, &error).await?;
        }
    }

    /// Makes one attempt to list the partitions of `topic`.
    ///
    /// If the inbox is new and is not to begin at the oldest messages, this also records its first offsets.
    async fn list_partitions(&self, topic: &dyn Topic) -> Result<Vec<String>, Unavailable> {
        let partitions = with_call_timeout(self.host(), topic.partitions()).await?;
        let Some(fetch_starts) = topic.starts() else { return Ok(partitions) };

        let commands = &self.handlers.commands;
        let inbox = &self.target.inbox;
        for partition in &partitions {
            let key = inbox.partition_key(partition);
            let record = read::<PartitionRecord>(&*commands.node.journal, &key).await;
            // If any partition has a record, the inbox is not new, so record nothing. A partition without a record was
            // then added later, and is read from its beginning.
            if record.map_err(Unavailable::new)?.is_some() {
                return Ok(partitions);
            }
        }

        // Record all offsets in one effect. Otherwise, after a crash in between, the partitions without a record would
        // look newly added, and would be read from their beginning.
        let mut writes = Writes::default();
        for (partition, offset) in with_call_timeout(self.host(), fetch_starts).await? {
            let record = PartitionRecord { offset, ..PartitionRecord::default() };
            writes.append(record.writes(inbox.partition_key(&partition), None));
        }
        let committed = commands.committer.commit_writes(writes, &NO_CONTEXT).await;
        if committed.map_err(Unavailable::new)?.is_none() {
            return Err(offset_moved());
        }
        Ok(partitions)
    }
}
