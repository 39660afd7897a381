use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{Topic, Unavailable};
use catga_core::sorted::VecSet;
use catga_core::{Fault, NO_CONTEXT};
use catga_host::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::partition::{PartitionIntake, moved};
use super::partition_record::{PartitionRecord, record_writes};
use crate::base::race::race;
use crate::command::commit::Writes;
use crate::command::stored::read;
use crate::subscribers::bridges::connection::Interruption;
use crate::subscribers::bridges::{Intake, with_call_timeout};

/// The wait between two checks for new partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

impl Intake<'_> {
    /// Reads all partitions concurrently, and each in order.
    pub(super) async fn take_topic(&self, topic: &dyn Topic) {
        let mut known = VecSet::new();
        // No reader fails. The tasks of jobs have this type too, so they share its code.
        let mut readers = FuturesUnordered::<BoxFuture<'_, Result<(), Fault>>>::new();
        loop {
            let wait = if known.is_empty() { Duration::ZERO } else { DISCOVERY_INTERVAL };
            let reading = async {
                while readers.next().await.is_some() {}
                pending::<Infallible>().await
            };
            let Err(discovered) = race(self.discover(topic, wait), reading).await;
            let Ok(partitions) = discovered else { break };
            for partition in partitions {
                if known.insert(partition.clone()) {
                    readers
                        .push(Box::pin(PartitionIntake::new(self, topic, partition).run().map(Ok)));
                }
            }
        }
        while readers.next().await.is_some() {}
    }

    /// Returns at least one partition, after `wait`.
    async fn discover(
        &self,
        topic: &dyn Topic,
        wait: Duration,
    ) -> Result<Vec<String>, Interruption> {
        self.sleep(wait).await?;
        let work = self.lane(None).work;
        loop {
            let error = match race(self.stopped(), self.partitions(topic)).await? {
                Ok(partitions) if partitions.is_empty() => "it has no partitions".to_owned(),
                Ok(partitions) => {
                    work.recovered();
                    return Ok(partitions);
                }
                Err(error) => error.to_string(),
            };
            self.wait_after(&work, &error).await?;
        }
    }

    /// Lists the partitions. If the inbox is new, one effect records where it begins in all of them.
    async fn partitions(&self, topic: &dyn Topic) -> Result<Vec<String>, Unavailable> {
        let partitions = with_call_timeout(self.host(), topic.partitions()).await?;
        let Some(starts) = topic.starts() else { return Ok(partitions) };
        let commands = &self.handlers.commands;
        let inbox = &self.target.inbox;
        for partition in &partitions {
            let key = inbox.partition_key(partition);
            let record = read::<PartitionRecord>(&*commands.node.journal, &key).await;
            if record.map_err(Unavailable::new)?.is_some() {
                return Ok(partitions);
            }
        }
        let mut writes = Writes::default();
        for (partition, offset) in with_call_timeout(self.host(), starts).await? {
            let record = PartitionRecord { offset, ..PartitionRecord::default() };
            writes.append(record_writes(inbox.partition_key(&partition), None, &record));
        }
        let written = commands.committer.commit_writes(writes, &NO_CONTEXT).await;
        written.map_err(Unavailable::new)?.ok_or_else(moved)?;
        Ok(partitions)
    }
}
