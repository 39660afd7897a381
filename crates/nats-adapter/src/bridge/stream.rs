use std::future::ready;
use std::sync::Arc;

use catga_broker::{
    Bookmark, Entries, Readings, Source, Topic, Unavailable, entries_of, first_bookmark,
};
use catga_host::BoxFuture;

use super::JetStream;
use super::reader::StreamReader;
use super::stored::StoredMessages;

/// A stream that an inbox reads in order, from [`JetStream::stream`].
///
/// The stream needs the retention policy `limits`. A message without an id gets one from its place in the stream.
///
/// If the stream has removed unread messages, the inbox records a dead letter. If the stream allows rollups or limits
/// the messages per subject, the inbox only logs the loss.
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
    ///
    /// The inbox then notices removed messages only after it has read a message, and may report those of other
    /// subjects.
    #[must_use]
    pub fn filter(self, subject: &str) -> Self {
        Self { filter: subject.trim().to_owned(), ..self }
    }
}

impl Topic for JetStreamStream {
    fn check(&self) -> Result<(), String> {
        self.servers.check(&[&self.name])
    }

    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>> {
        Box::pin(ready(Ok(vec![self.name.clone()])))
    }

    fn read<'a>(&'a self, _: &'a str, from: u64) -> BoxFuture<'a, Result<Entries, Unavailable>> {
        let from = Bookmark { offset: from, proof: 0 };
        Box::pin(async move { self.resume("", from).await.map(entries_of) })
    }

    fn resume<'a>(
        &'a self,
        _: &'a str,
        from: Bookmark,
    ) -> BoxFuture<'a, Result<Readings, Unavailable>> {
        Box::pin(StreamReader::open(&self.servers, &self.name, &self.filter, from))
    }

    /// The message of the bookmark may have another subject.
    fn recognizes<'a>(
        &'a self,
        _: &'a str,
        bookmark: Bookmark,
    ) -> BoxFuture<'a, Result<bool, Unavailable>> {
        Box::pin(async move {
            let previous = bookmark.offset.saturating_sub(1);
            let (_connection, context) = self.servers.connect().await?;
            Ok(match StoredMessages::new(context, &self.name).at(previous).await {
                Some(message) => message.time == bookmark.proof,
                // The user may lack the permission for that request.
                None => {
                    first_bookmark(self, "", previous..bookmark.offset).await? == Some(bookmark)
                }
            })
        })
    }
}

impl From<JetStreamStream> for Source {
    fn from(stream: JetStreamStream) -> Self {
        Self::Topic(Arc::new(stream))
    }
}

catga_host::format_as!(Display for JetStreamStream, |stream| "stream {} at {}", stream.name, stream.servers.0);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_name_of_a_stream_is_unchanged() {
        let stream = JetStream::new("nats://localhost:4222").stream("orders");
        assert!(stream.to_string().starts_with("stream orders at "));
    }
}
