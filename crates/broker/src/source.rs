use std::fmt;
use std::sync::Arc;

use catga_host::BoxFuture;
use futures_util::stream::BoxStream;

use crate::reading::{compared, first_bookmark};
use crate::{Bookmark, BrokerMessage, CommandTable, Readings, Unavailable};

/// Where an inbox takes its messages from.
#[derive(Clone)]
pub enum Source {
    /// The broker remembers which messages are acknowledged.
    Queue(Arc<dyn Queue>),
    /// The journal remembers the offset of each partition.
    Topic(Arc<dyn Topic>),
}

/// A queue that keeps each message until it is acknowledged. `Display` names it, without a password.
///
/// # Contract
/// 1. *Delivery.* A single consumer gets the messages of a new queue in the order in which they were stored.
/// 2. *Redelivery.* A message that is not acknowledged is delivered again, with the same id, some time after its
///    consumer was dropped.
/// 3. *Acknowledgement.* An acknowledged message is not delivered again, unless the broker or the connection fails.
/// 4. *Outages.* The deliveries of a broken connection go on by themselves or end, with or without an error. The
///    caller then consumes again.
/// 5. *Bounds.* A consumer holds a bounded number of messages that are not acknowledged.
/// 6. *Silence.* A consumer that gets nothing while messages wait fails, if the broker can tell.
pub trait Queue: fmt::Display + Send + Sync + 'static {
    /// Checks the options when the node starts, without connecting.
    ///
    /// # Errors
    /// What is wrong with them.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Makes one attempt to connect as a consumer.
    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>>;

    /// This queue as a table of the program's own database, if it is one. An inbox then consumes that.
    fn command_table(&self) -> Option<&dyn CommandTable> {
        None
    }
}

/// The messages of a consumer of a [`Queue`].
pub type Deliveries = BoxStream<'static, Result<Delivery, Unavailable>>;

/// A message of a [`Queue`].
pub struct Delivery {
    /// The message.
    pub message: BrokerMessage,
    /// Acknowledges the message when it is awaited, and not before.
    pub acknowledge: BoxFuture<'static, Result<(), Unavailable>>,
}

/// Partitions of messages that can be read again from any offset. `Display` names it, without a password.
///
/// # Contract
/// 1. *Partitions.* The name of a partition never changes, and no other topic has it: the journal stores it.
/// 2. *Order.* Offsets increase within a partition. They may have gaps.
/// 3. *Repeatable reads.* A read returns each message from its offset on that the broker still has, always with the
///    same offset, and then waits for more.
/// 4. *Lost offsets.* A read from an offset beyond the end of the partition fails, since the partition is not the
///    one that was read before.
/// 5. *Outages.* A read on a broken connection ends, with or without an error. It never skips a message.
/// 6. *Bookmarks.* A read that resumes at a bookmark of other messages fails, and such a bookmark is not recognized.
/// 7. *Name.* The journal stores the text of `Display` up to the first ` at `, so that a renamed inbox finds its offsets.
///    That part must never change. Addresses belong after it.
pub trait Topic: fmt::Display + Send + Sync + 'static {
    /// Checks the options when the node starts, without connecting.
    ///
    /// # Errors
    /// What is wrong with them.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Makes one attempt to get the names of the partitions.
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>>;

    /// One attempt to get the offset of each partition at which a new inbox begins; none for the oldest messages. It is
    /// awaited only while the journal has no offset of this topic, so a partition that is added later is read whole.
    fn starts(&self) -> Option<BoxFuture<'_, Result<Starts, Unavailable>>> {
        None
    }

    /// Makes one attempt to read `partition` from the offset `from` on; zero is before all messages.
    fn read<'a>(
        &'a self,
        partition: &'a str,
        from: u64,
    ) -> BoxFuture<'a, Result<Entries, Unavailable>>;

    /// Makes one attempt to go on where an inbox has stopped. It fails with [`Unavailable::diverged`], at once or
    /// before the first entry, if the bookmark belongs to a former partition of this name.
    ///
    /// By default it reads the message before the bookmark again, and compares its id, key and body. An adapter can
    /// also report its backlog and removed messages.
    fn resume<'a>(
        &'a self,
        partition: &'a str,
        from: Bookmark,
    ) -> BoxFuture<'a, Result<Readings, Unavailable>> {
        Box::pin(async move {
            let mut entries = self.read(partition, from.offset).await?;
            // The first read has shown that the partition is long enough.
            if let Some(previous) = from.offset.checked_sub(1) {
                drop(entries);
                entries = self.read(partition, previous).await?;
            }
            Ok(compared(entries, partition.to_owned(), from))
        })
    }

    /// Makes one attempt to find the very message that proves `bookmark`, in a partition that reaches the bookmark.
    /// Unlike [`resume`](Self::resume), it gives no benefit of the doubt: an inbox skips all messages before that one.
    fn recognizes<'a>(
        &'a self,
        partition: &'a str,
        bookmark: Bookmark,
    ) -> BoxFuture<'a, Result<bool, Unavailable>> {
        let offsets = bookmark.offset.saturating_sub(1)..bookmark.offset;
        Box::pin(
            async move { Ok(first_bookmark(self, partition, offsets).await? == Some(bookmark)) },
        )
    }

    /// The topic that the inbox `name` uses in place of this one, for an adapter that needs that name.
    fn for_inbox(&self, _name: &str) -> Option<Arc<dyn Topic>> {
        None
    }

    /// Says that the journal has `offset` for `partition`, so that an adapter can show it to the broker's tools. It is
    /// called for each message, and must not block.
    fn recorded(&self, _partition: &str, _offset: u64) {}
}

/// The name and an offset of each partition of a [`Topic`].
pub type Starts = Vec<(String, u64)>;

/// The messages of a partition of a [`Topic`].
pub type Entries = BoxStream<'static, Result<Entry, Unavailable>>;

/// A message of a [`Topic`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its offset in the partition.
    pub offset: u64,
    /// About how many messages followed it when it was read.
    pub behind: u64,
    /// The message.
    pub message: BrokerMessage,
}

impl Source {
    /// Checks the options of the queue or the topic.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Queue(queue) => queue.check(),
            Self::Topic(topic) => topic.check(),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Queue(queue) => queue.fmt(f),
            Self::Topic(topic) => topic.fmt(f),
        }
    }
}

catga_host::format_as!(Debug for Source, |source| "Source({source})");

catga_host::debug_fields!(Delivery { message, .. });
