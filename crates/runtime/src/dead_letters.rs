//! The one interface for dead letters, whatever has failed.
//!
//! Subscribers, tables and jobs each store their dead letters in their own way. This file has the public methods,
//! which pass each request to the feature that the id names.
//!
//! - [`queue`] reaches the dead letters of one subscriber or table.
//! - [`listing`] finds the dead letters of all features.
//! - [`groups`] counts them.

mod groups;
mod listing;
mod queue;

use std::ops::ControlFlow;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode};

use self::groups::Groups;
pub use self::groups::LetterGroup;
use self::queue::EventQueue;
use crate::base::dead_letter::id::LetterId;
use crate::base::dead_letter::{DeadLetterRequest, ExpectedDeadLetter};
use crate::{Letter, LetterKind, Listing, Node};

/// Lists, retries and discards the dead letters of subscribers, bridges, tables and jobs. Get it from
/// [`Node::letters`].
///
/// It works on any node. Of tables, it knows those that this node has.
///
/// In the call of a tenant, it has only the dead letters of that tenant's events and jobs.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// let refused = node.letters().with_source("mail").with_cause("refused");
/// for letter in refused.all().await? {
///     node.letters().retry(&letter.id).await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Letters<'a> {
    node: &'a Node,
    /// Empty for all kinds.
    kinds: &'a [LetterKind],
    source: Option<&'a str>,
    cause: Option<&'a str>,
    whole_cause: Option<&'a str>,
}

/// What must hold for a request to be recorded.
#[derive(Clone, Copy)]
enum Condition {
    /// No retry is unfinished. The attempts that a subscriber makes by itself during an outage do not count.
    NoRetry,
    /// The dead letter has this version, and no request for it is unfinished. For a discard, no attempt may be running.
    Version(u64),
    /// Nothing; an attempt may be running.
    Forced,
}

impl<'a> Letters<'a> {
    pub(crate) fn all_of(node: &'a Node) -> Self {
        Self { node, kinds: &[], source: None, cause: None, whole_cause: None }
    }

    /// Limits [`list`](Self::list) and [`groups`](Self::groups) to these kinds. An empty slice means all kinds.
    #[must_use]
    pub fn with_kinds(self, kinds: &'a [LetterKind]) -> Self {
        Self { kinds, ..self }
    }

    /// Limits [`list`](Self::list) and [`groups`](Self::groups) to the subscriber, bridge, table or command of this
    /// name.
    #[must_use]
    pub fn with_source(self, name: &'a str) -> Self {
        Self { source: Some(name), ..self }
    }

    /// Limits [`list`](Self::list) and [`groups`](Self::groups) to the dead letters whose [cause](Letter::cause)
    /// contains `text`, in upper or lower case.
    #[must_use]
    pub fn with_cause(self, text: &'a str) -> Self {
        Self { cause: Some(text), ..self }
    }

    /// Limits [`list`](Self::list) and [`groups`](Self::groups) to the dead letters with exactly this
    /// [cause](LetterGroup::cause). The cause of one group may be a part of another's.
    #[must_use]
    pub fn with_whole_cause(self, cause: &'a str) -> Self {
        Self { whole_cause: Some(cause), ..self }
    }

    /// Lists at most `limit` dead letters. `from` is `""`, or the `next` of the former page.
    ///
    /// Subscribers and bridges come first, then tables, each by name and with the oldest event first. Jobs follow by
    /// name. Finding those reads all waiting jobs, unless [`with_kinds`](Self::with_kinds) leaves them out, or the
    /// source is a subscriber or a table.
    ///
    /// # Errors
    /// `invalid-message` if `from` is no id, or if nothing has the name of the source. Also when the journal cannot be
    /// read.
    pub async fn list(self, from: &str, limit: usize) -> Result<Listing<Letter>, Fault> {
        self.page(from, limit).await
    }

    /// As [`list`](Self::list), but all pages at once. They are all in memory then.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub async fn all(self) -> Result<Vec<Letter>, Fault> {
        let mut letters = Vec::new();
        let mut add = |letter: Letter| {
            letters.push(letter);
            ControlFlow::Continue(())
        };
        self.walk(None, &mut add).await?;
        Ok(letters)
    }

    /// Counts all the dead letters by source and cause, the largest group first.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub async fn groups(self) -> Result<Vec<LetterGroup>, Fault> {
        let mut groups = Groups::default();
        let mut add = |letter: Letter| {
            groups.add(letter);
            ControlFlow::Continue(())
        };
        self.walk(None, &mut add).await?;
        Ok(groups.largest_first())
    }

    /// Returns the dead letter `id`, or `None` if there is none now.
    ///
    /// An id from before a restore still names its event, if the backup had that event.
    ///
    /// # Errors
    /// `invalid-message` if `id` is no id, or names a table that this node lacks. Also when the journal cannot be read.
    pub async fn get(self, id: &str) -> Result<Option<Letter>, Fault> {
        self.find(LetterId::parse(id)?).await
    }

    /// True if one of the last 1,000 retries and discards of its subscriber or table has discarded the event `id`. An
    /// event that is no dead letter after its retry was delivered, unless this is true. It is false for a job.
    ///
    /// # Errors
    /// As for [`get`](Self::get), and `invalid-message` if the subscriber does not exist.
    pub async fn was_discarded(self, id: &str) -> Result<bool, Fault> {
        let (queue, event) = match LetterId::parse(id)? {
            LetterId::Subscriber(event) => {
                (EventQueue::of_subscriber(self.node, event.source), event)
            }
            LetterId::Table(event) => (EventQueue::of_table(self.node, event.source)?, event),
            LetterId::Send(_) => return Ok(false),
        };
        queue.was_discarded(event.position, event.index).await
    }

    /// Gives the dead letter `id` a new set of attempts. After a success, the events that wait behind it follow.
    ///
    /// When this returns, the request is durable. The attempts are made later.
    ///
    /// # Errors
    /// `not-found` if there is no such dead letter, and `wrong-state` if its retry or discard is unfinished.
    /// `invalid-message` as for [`get`](Self::get), and if no node runs its subscriber.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn retry(self, id: &str) -> Result<(), Fault> {
        self.change(id, DeadLetterRequest::Retry, Condition::NoRetry).await
    }

    /// As [`retry`](Self::retry), but only if the dead letter still has this [`version`](Letter::version). So a
    /// repeated call retries once.
    ///
    /// # Errors
    /// Also `wrong-state` if it has another version.
    pub async fn retry_version(self, id: &str, version: u64) -> Result<(), Fault> {
        self.change(id, DeadLetterRequest::Retry, Condition::Version(version)).await
    }

    /// Discards the dead letter `id`, if there is one. The events that wait behind it are then delivered.
    ///
    /// A subscriber can call this for an event that it gets twice, or after a restore. The call succeeds and changes
    /// nothing if the dead letter is gone, or if a job that is no dead letter has taken its name.
    ///
    /// During an outage, a subscriber attempts its dead letters by itself. That does not prevent this discard, and such
    /// an attempt may still complete. [`discard_version`](Self::discard_version) refuses then.
    ///
    /// The discard is not part of that subscriber's transaction. A dead letter that was handed over to another
    /// subscriber has a new id, so a call with the former id leaves it.
    ///
    /// # Errors
    /// `contention` while a retry is unfinished; call again later. `invalid-message` as for [`retry`](Self::retry).
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn discard(self, id: &str) -> Result<(), Fault> {
        match self.change(id, DeadLetterRequest::Discard, Condition::NoRetry).await {
            Err(fault) if fault.code() == FaultCode::NotFound => Ok(()),
            changed => changed,
        }
    }

    /// Discards the dead letter `id` only if it still has this [`version`](Letter::version), and no attempt may be
    /// [`running`](Letter::running).
    ///
    /// # Errors
    /// `not-found` if there is no such dead letter, and `wrong-state` if a condition does not hold. `invalid-message`
    /// as for [`retry`](Self::retry).
    pub async fn discard_version(self, id: &str, version: u64) -> Result<(), Fault> {
        self.change(id, DeadLetterRequest::Discard, Condition::Version(version)).await
    }

    /// Discards the dead letter `id` even while it is being retried. A running attempt may still complete.
    ///
    /// # Errors
    /// `not-found` if there is no such dead letter. `invalid-message` as for [`retry`](Self::retry).
    pub async fn force_discard(self, id: &str) -> Result<(), Fault> {
        self.change(id, DeadLetterRequest::Discard, Condition::Forced).await
    }

    /// Records `request` for the dead letter `id`. Fails with `not-found` if there is none.
    fn change(
        self,
        id: &'a str,
        request: DeadLetterRequest,
        condition: Condition,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let gone = || {
                let message =
                    format!("{id} is not a dead letter; it may have been retried or discarded");
                Fault::new(FaultCode::NotFound, message).of_call()
            };
            let parsed = LetterId::parse(id)?;
            let letter = self.find(parsed).await?.ok_or_else(gone)?;
            let Err(fault) = self.record(&letter, request, condition).await else { return Ok(()) };

            // Another caller may have removed the dead letter since the read. Each feature has its own fault for that.
            let is_refusal =
                matches!(fault.code(), FaultCode::InvalidMessage | FaultCode::WrongState);
            if is_refusal && self.find(parsed).await?.is_none() {
                return Err(gone());
            }
            Err(fault)
        })
    }

    /// Passes `request` to the feature that stores `letter`.
    async fn record(
        self,
        letter: &Letter,
        request: DeadLetterRequest,
        condition: Condition,
    ) -> Result<(), Fault> {
        // The id of `letter` has the journal's current incarnation, even if the caller's id is from before a restore.
        let (queue, event) = match LetterId::parse(&letter.id)? {
            LetterId::Subscriber(event) => {
                (EventQueue::of_subscriber(self.node, event.source), event)
            }
            LetterId::Table(event) => (EventQueue::of_table(self.node, event.source)?, event),
            LetterId::Send(name) => {
                // Always pass a version. Otherwise the request could hit a job that has just taken the name.
                let version = match condition {
                    Condition::Version(version) => version,
                    Condition::NoRetry | Condition::Forced => letter.version,
                };
                return match request {
                    DeadLetterRequest::Retry => {
                        self.node.sends().retry_version(name, version).await
                    }
                    DeadLetterRequest::Discard => {
                        self.node.sends().discard_version(name, version).await
                    }
                };
            }
        };

        let expected = match condition {
            Condition::NoRetry => Some(ExpectedDeadLetter::WithoutRetry),
            Condition::Version(version) => {
                let attempts = u32::try_from(version).unwrap_or(u32::MAX);
                Some(ExpectedDeadLetter::Idle { attempts })
            }
            Condition::Forced => None,
        };
        queue.record(event.position, event.index, request, expected).await
    }
}
