use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use catga_core::{Fault, Offset, RecordedEvent};
use futures_util::stream::{Stream, StreamExt, unfold};

use super::{Events, HistoryCursor};
use crate::base::followers::Follower;
use crate::base::misses::MissCheck;
use crate::views::projections::{HISTORY_RETRY_WAIT, is_retried_read};

/// The number of events per read. A reader buffers no more, however slow it is.
const PAGE: usize = 256;

/// The maximum number of effects per page checked for forgotten events. A page of one stream may span millions.
const CHECKED_MAX: u64 = 16_384;

/// Yields the recorded events, and then new events. Returned by [`Events::live`].
///
/// It is a `Stream` of the futures crates, and has a [`next`](Self::next) of its own.
pub struct LiveEvents(Pin<Box<dyn Stream<Item = Result<RecordedEvent, Fault>> + Send>>);

/// Buffers one page of events, and reads the next page on demand.
struct Reader {
    events: Events,
    read: std::vec::IntoIter<RecordedEvent>,
    /// True if the reader has caught up with the journal.
    is_at_end: bool,
    has_ended: bool,
    miss_check: MissCheck,
    /// The cursor up to which misses are reported.
    checked: Option<HistoryCursor>,
    /// Some once the reader of one stream has waited.
    follower: Option<Follower>,
}

impl LiveEvents {
    pub(super) fn new(events: Events) -> Self {
        let read = Vec::new().into_iter();
        let miss_check = events.context().misses.check_of("live", "");
        let reader = Reader {
            checked: events.after,
            follower: None,
            events,
            read,
            is_at_end: false,
            has_ended: false,
            miss_check,
        };
        let next = async |mut reader: Box<Reader>| Some((reader.next().await?, reader));
        Self(Box::pin(unfold(Box::new(reader), next)))
    }

    /// The next event. Waits for it if all are read; none once the journal has closed or there can be no more.
    ///
    /// # Errors
    /// When the history cannot be read. It is the last item then.
    ///
    /// # Cancel safety
    /// Dropping the future loses no event.
    pub async fn next(&mut self) -> Option<Result<RecordedEvent, Fault>> {
        self.0.next().await
    }
}

impl Reader {
    /// Reports forgotten events up to `next`. A check reads whole effects, so the pages within one share it.
    async fn check_misses(&mut self, next: HistoryCursor) {
        let events = &self.events;
        let is_within = next.index().is_some()
            && self.checked.is_some_and(|it| it.position() == next.position());
        if !events.is_back && !is_within {
            let checked = self.checked.replace(next);
            let after = checked.map_or(Offset::ZERO, HistoryCursor::offset_after);
            let journal = &*events.context().journal;
            let stream = events.selection.stream.as_ref();
            let range =
                (after, next.position().offset.min(Offset(after.0.saturating_add(CHECKED_MAX))));
            self.miss_check
                .selected_page(journal, range, stream, &|it| events.has(it, checked))
                .await;
        }
    }

    async fn next(&mut self) -> Option<Result<RecordedEvent, Fault>> {
        loop {
            if let Some(event) = self.read.next() {
                return Some(Ok(event));
            }
            if self.has_ended
                || self.is_at_end && !self.events.wait_for_more(&mut self.follower).await
            {
                self.has_ended = true;
                return None;
            }
            match self.events.page(PAGE).await {
                Ok(page) => {
                    self.check_misses(page.next).await;
                    self.read = page.events.into_iter();
                    self.is_at_end = !page.has_more;
                    self.events.go_on(page.next);
                }
                Err(fault) if is_retried_read(&fault) => {
                    self.events.context().host.sleep(HISTORY_RETRY_WAIT).await;
                }
                Err(fault) => {
                    self.has_ended = true;
                    return Some(Err(fault));
                }
            }
        }
    }
}

impl Stream for LiveEvents {
    type Item = Result<RecordedEvent, Fault>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl fmt::Debug for LiveEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LiveEvents")
    }
}
