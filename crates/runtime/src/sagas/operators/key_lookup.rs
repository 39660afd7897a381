//! Finds sagas by their keys, without reading the history of other sagas.
//!
//! The journal lists the names of its streams, also of ended sagas. A name is `catga.saga/COMMAND/KEY[/PRINCIPAL]`. A
//! search without a command matches any, since a former release may have had sagas that this one lacks.

use catga_journal::{Journal, StreamPattern};
use catga_vocabulary::{Fault, Offset, StreamName};

use crate::command::jobs::ids::saga_stream;
use crate::sagas::{FoundSaga, PREFIX, SagaFilter, SagaId, Sagas};

/// The most sagas whose streams a search follows. If more keys have the wanted beginning, it reads the whole history.
const STREAMS_MAX: usize = 256;

impl Sagas<'_> {
    /// The open and ended sagas whose whole key is one of `keys`; at most `limit` of them.
    ///
    /// # Errors
    /// When the journal cannot be read.
    #[doc(hidden)]
    pub async fn with_keys(self, keys: &[String], limit: usize) -> Result<Vec<FoundSaga>, Fault> {
        let journal = self.0.scheduler.journal();
        let seconds = Vec::from_iter(keys.iter().map(|key| escaped(key)));
        let pattern =
            StreamPattern { prefix: PREFIX, first: None, seconds: &seconds, is_whole: true };

        let mut sagas = Vec::new();
        for stream in journal.stream_names(&pattern, limit)?.unwrap_or_default() {
            let id = SagaId::named(&stream.as_str()[PREFIX.len()..]);
            if let Some(saga) = self.item_of(&SagaFilter::default(), &id).await? {
                let matched = Some(format!("key: {:.200}", saga.summary.key));
                sagas.push(FoundSaga { matched, ..saga });
            }
        }
        Ok(sagas)
    }
}

/// A command or a key, as the name of a stream has it.
fn escaped(part: &str) -> String {
    // The name is `catga.saga//PART`.
    saga_stream("", part, None).as_str()[PREFIX.len() + 1..].to_owned()
}

/// The streams of the few sagas whose keys fit a filter. A scan of the history jumps from one of their events to the
/// next.
pub(super) struct KeyedStreams(Vec<KeyedStream>);

struct KeyedStream {
    name: StreamName,
    /// The offset of the newest event that the scan has not passed; zero if there is none. It is stale once the scan
    /// has reached it.
    next: Offset,
}

impl KeyedStreams {
    /// The sagas whose keys begin with that of `filter`. `None` if it has no key, or too many sagas have such a key.
    pub(super) fn of_beginning(
        journal: &dyn Journal,
        filter: &SagaFilter,
    ) -> Result<Option<Self>, Fault> {
        Self::of(journal, filter, false)
    }

    /// As [`of_beginning`](Self::of_beginning), for the sagas that have exactly the key of `filter`.
    pub(super) fn of_whole_key(
        journal: &dyn Journal,
        filter: &SagaFilter,
    ) -> Result<Option<Self>, Fault> {
        Self::of(journal, filter, true)
    }

    fn of(
        journal: &dyn Journal,
        filter: &SagaFilter,
        is_whole: bool,
    ) -> Result<Option<Self>, Fault> {
        if filter.key.is_empty() {
            return Ok(None);
        }
        let command = filter.command.as_deref().map(escaped);
        let seconds = [escaped(&filter.key)];
        let pattern = StreamPattern {
            prefix: PREFIX,
            first: command.as_deref(),
            seconds: &seconds,
            is_whole,
        };
        let names = journal.stream_names(&pattern, STREAMS_MAX + 1)?;
        let Some(names) = names.filter(|names| names.len() <= STREAMS_MAX) else { return Ok(None) };
        let streams = names.into_iter().map(|name| KeyedStream { name, next: Offset(u64::MAX) });
        Ok(Some(Self(streams.collect())))
    }

    /// The offset after the newest event of these streams that is before `before`; 1 if there is no such event.
    pub(super) async fn skip_before(
        &mut self,
        journal: &dyn Journal,
        before: Offset,
    ) -> Result<Offset, Fault> {
        let mut newest = Offset::ZERO;
        for stream in &mut self.0 {
            if stream.next >= before {
                let page = journal.stream_page_before(&stream.name, before, 1).await?;
                stream.next = match page.events.first() {
                    Some(event) => event.meta.position.offset,
                    None => Offset(page.upto.0.saturating_sub(1)),
                };
            }
            newest = newest.max(stream.next);
        }
        Ok(newest.next())
    }
}
