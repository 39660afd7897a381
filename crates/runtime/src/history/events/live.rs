//! [`LiveEvents`], which yields the selected events that are already recorded, and then each new one.
//!
//! A live reader only reads pages, each from the cursor of the page before, and waits when it has caught up. The
//! journal pushes no events to it. So there is no gap between the recorded and the new events, and a slow reader needs
//! no queue.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use catga_vocabulary::{Fault, RecordedEvent};
use futures_util::stream::{Stream, StreamExt, unfold};

use super::Events;
use crate::base::followers::Follower;
use crate::history::{HISTORY_RETRY_WAIT, is_retried_read};

/// The number of events per read. A reader buffers no more, however slow it is.
const PAGE: usize = 256;

/// Yields the recorded events, and then new events. Returned by [`Events::live`].
///
/// It implements `Stream` of the futures crates. It also has its own [`next`](Self::next), which needs no `use`.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// async fn print_deposits(node: &Node) -> Result<(), Fault> {
///     let mut deposits = node.events().of::<Deposited>().live();
///     while let Some(event) = deposits.next().await {
///         println!("a deposit at {}", event?.meta.at);
///     }
///     Ok(())
/// }
/// ```
pub struct LiveEvents(Pin<Box<dyn Stream<Item = Result<RecordedEvent, Fault>> + Send>>);

/// Buffers one page of events, and reads the next page on demand.
struct Reader {
    /// The selection. Its cursor is at the end of the buffered page.
    events: Events,
    /// The events of the last page that the program has not taken yet.
    buffered: std::vec::IntoIter<RecordedEvent>,
    /// True if the last page has reached the end of the available events.
    is_caught_up: bool,
    /// True if no more events will be read: a read has failed, the journal has closed, or the read has reached its
    /// bound (the `before` cursor, or the oldest selected event if it goes backwards).
    has_ended: bool,
    /// Wakes a reader of a single stream when that stream changes. It is created by the first wait.
    follower: Option<Follower>,
}

impl LiveEvents {
    pub(super) fn new(events: Events) -> Self {
        let reader = Reader {
            follower: None,
            events,
            buffered: Vec::new().into_iter(),
            is_caught_up: false,
            has_ended: false,
        };
        let next = async |mut reader: Box<Reader>| Some((reader.next().await?, reader));
        Self(Box::pin(unfold(Box::new(reader), next)))
    }

    /// Returns the next event, and waits for it if all recorded events have been read. Returns `None` once the journal
    /// has closed, or the read has reached its bound.
    ///
    /// # Errors
    /// As for [`Events::page`]. That error is the last item.
    ///
    /// # Cancel safety
    /// Dropping the future loses no event.
    pub async fn next(&mut self) -> Option<Result<RecordedEvent, Fault>> {
        self.0.next().await
    }
}

impl Reader {
    async fn next(&mut self) -> Option<Result<RecordedEvent, Fault>> {
        loop {
            if let Some(event) = self.buffered.next() {
                return Some(Ok(event));
            }
            if self.has_ended {
                return None;
            }
            if self.is_caught_up && !self.wait_for_more().await {
                self.has_ended = true;
                return None;
            }

            match self.events.page(PAGE).await {
                Ok(page) => {
                    self.buffered = page.events.into_iter();
                    self.is_caught_up = !page.has_more;
                    self.events.move_to(page.next);
                }
                Err(fault) if is_retried_read(&fault) => {
                    self.events.context().host.sleep(HISTORY_RETRY_WAIT).await;
                }
                // Any other fault is the last item.
                Err(fault) => {
                    self.has_ended = true;
                    return Some(Err(fault));
                }
            }
        }
    }

    /// Waits until there may be events after the cursor. Returns false if no more events can follow.
    async fn wait_for_more(&mut self) -> bool {
        let events = &self.events;
        if events.is_back {
            // A backward read ends here: it moves towards older events, so no new event can follow.
            return false;
        }
        let Some(after) = events.after else { return false };

        // `next` is the effect to wait for. If the cursor points at an event within an effect, `next` is that same
        // effect: it may have more events, or this node may not have applied it yet.
        let next = after.offset_after().next();
        if events.before.is_some_and(|before| before.offset_upto() < next) {
            return false;
        }

        // A reader of one stream waits through a `Follower`, which wakes it only when that stream changes. A reader
        // with a `before` bound cannot do so, since it must also end when the events of other streams take the journal
        // to that bound.
        let node = events.context();
        if let Some(stream) = &events.selection.stream
            && events.before.is_none()
        {
            let follower = self.follower.get_or_insert_with(|| Follower::new(node, stream.clone()));
            return follower.reach(&*node.journal, next).await;
        }
        node.journal.note_reader();
        node.journal.applied().reach(next).await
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
