//! Computes the state that an aggregate had at some point: at a version, a position or a time.
//!
//! For example, `at(At::Version(3))` on the [`StateHistory`] of an account folds the first three events of its stream.
//! Each call folds from the beginning of the stream, and uses no cached state and no snapshot.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{
    Aggregate, Boundary, Condition, EventMeta, Fault, FaultCode, FoldError, Offset, Position,
    RecordedEvent, StreamKey, StreamName, Timestamp, TxLink, check_key, panic_message,
};

use crate::base::context::check_incarnation;
use crate::base::tenant_rules::TenantScope;
use crate::command::Running;
use crate::command::read_models::note_condition;
use crate::command::releases::catalog::JournalCatalog;

/// The number of events per read.
const PAGE: usize = 1000;

/// The states that an aggregate has had. [`Node::state`](crate::Node::state) returns it.
#[must_use = "nothing is read before `at`"]
pub struct StateHistory<A> {
    history: StreamHistory,
    /// Some if the key of the stream has the wrong type. Each read fails with it.
    wrong_key: Option<Fault>,
    aggregate: PhantomData<fn() -> A>,
}

/// The part of a [`StateHistory`] that does not depend on the type of the aggregate, so that its code is compiled once.
struct StreamHistory {
    node: Arc<dyn Running>,
    stream: StreamName,
    /// By default the tenant of the call that has created the [`StateHistory`].
    scope: TenantScope,
    link: TxLink,
}

/// Folds the next event into a state that the caller keeps.
type Fold<'a> = dyn FnMut(&RecordedEvent) -> Result<(), FoldError> + Send + 'a;

/// A point in the history of an aggregate.
///
/// In a handler with a `Tx`, a read adds the condition of `tx.load` if a new event could change its result, as with
/// `At::Latest`. If the decision needs no guard, write `At::Position(node.position())`.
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
/// use catga::history::At;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> catga::Result<()> {
/// let node = Catga::builder().start().await?;
/// node.append([5, 20].map(|cents| Deposited { account: 7, cents })).await?;
///
/// let states = node.state::<Account>(&7);
/// assert_eq!(states.at(At::Version(1)).await?.state.cents, 5);
/// assert_eq!(states.at(At::Latest).await?.state.cents, 25);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum At {
    /// After the event with this version. The first event of a stream has version 1.
    Version(u64),
    /// After everything up to this position of the journal.
    Position(Position),
    /// Before the first event that is later than this time.
    Time(Timestamp),
    /// After the newest event.
    Latest,
}

/// A state that an aggregate has had.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastState<A> {
    /// The state.
    pub state: A,
    /// The version of the last event that was folded into the state.
    pub version: u64,
    /// The position of that last event.
    pub position: Position,
    /// The time of that last event.
    pub at: Timestamp,
}

impl<A> PastState<A> {
    /// Maps the state, for example to one of its fields.
    pub fn map<B>(self, change: impl FnOnce(A) -> B) -> PastState<B> {
        let Self { state, version, position, at } = self;
        PastState { state: change(state), version, position, at }
    }
}

/// Why an aggregate has no state at some point.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The aggregate has no events.
    #[error("there is no stream `{stream}`")]
    NoStream {
        /// The stream of the aggregate.
        stream: StreamName,
    },
    /// The version is 0 or beyond the last event.
    #[error("stream `{stream}` has no version {version}: its versions are 1 to {last}")]
    NoVersion {
        /// The stream of the aggregate.
        stream: StreamName,
        /// The version that was asked for.
        version: u64,
        /// The last version.
        last: u64,
    },
    /// The point is before the first event of the aggregate.
    #[error("stream `{stream}` begins later: its first event is at {position}, {at}")]
    BeforeFirst {
        /// The stream of the aggregate.
        stream: StreamName,
        /// The position of its first event.
        position: Position,
        /// The time of its first event.
        at: Timestamp,
    },
    /// Events that the state needs are forgotten. A stream that has ended has no state at any point once its events are
    /// forgotten.
    #[error("the events of stream `{stream}` before version {kept} are forgotten")]
    Forgotten {
        /// The stream of the aggregate.
        stream: StreamName,
        /// The version of the first event that is left.
        kept: u64,
    },
    /// The history cannot be read or folded.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl<A: Aggregate> StateHistory<A> {
    pub(crate) fn new(node: Arc<dyn Running>, stream: StreamName, link: TxLink) -> Self {
        let history = StreamHistory { node, stream, scope: TenantScope::current(), link };
        Self { history, wrong_key: None, aggregate: PhantomData }
    }

    /// Lets each read fail if `key`, which has named the stream, has the wrong type.
    pub(crate) fn checked(self, key: &dyn StreamKey) -> Self {
        Self { wrong_key: check_key::<A>(key, &self.history.stream).err(), ..self }
    }

    /// Reads the stream even if it belongs to [another tenant](crate::Builder::separate_tenants).
    pub fn all_tenants(mut self) -> Self {
        self.history.scope = TenantScope::All;
        self
    }

    /// Reads the stream for `tenant`, in place of the tenant of the current call.
    pub fn of_tenant(mut self, tenant: impl Into<Arc<str>>) -> Self {
        self.history.scope = TenantScope::Of(Some(tenant.into()));
        self
    }

    /// Returns the state at a point, by folding the events of the stream up to that point.
    ///
    /// # Errors
    /// When the aggregate does not exist at this point; when its events are forgotten; when an event cannot be read or
    /// folded; and when the position belongs to another incarnation, or this node has not applied it yet. When
    /// the key has the [wrong type](StreamKey).
    pub async fn at(&self, at: At) -> Result<PastState<A>, StateError> {
        if let Some(fault) = &self.wrong_key {
            return Err(fault.clone().into());
        }
        let mut state: Option<A> = None;
        let mut fold = |event: &RecordedEvent| -> Result<(), FoldError> {
            state = Some(event.fold_into(state.take())?);
            Ok(())
        };
        let folded = self.history.at(at, &mut fold).await?;
        Ok(folded.map(|()| state.expect("an event was folded")))
    }

    /// Returns the states before and after the newest event, from one fold of the stream. The first is `None` if there
    /// is no earlier event, or if it is forgotten.
    ///
    /// # Errors
    /// As [`at`](Self::at).
    #[doc(hidden)]
    pub async fn last_change(&self) -> Result<(Option<PastState<A>>, PastState<A>), StateError> {
        if let Some(fault) = &self.wrong_key {
            return Err(fault.clone().into());
        }
        let last = self.history.check_read(At::Latest).await?;
        let mut before: Option<PastState<A>> = None;
        let mut state: Option<A> = None;
        let mut fold = |event: &RecordedEvent| -> Result<(), FoldError> {
            let next: A = event.fold_into(state.take())?;
            let EventMeta { version, position, at, .. } = event.meta;
            if version + 1 == last {
                before = Some(PastState { state: next.clone(), version, position, at });
            }
            state = Some(next);
            Ok(())
        };
        let commands = self.history.node.commands();
        let journal = &*commands.node.journal;
        let catalog = Some(&commands.releases.catalog);
        let stream = &self.history.stream;
        let folded =
            fold_upto(journal, catalog, stream, At::Version(last), last, &mut fold).await?;
        Ok((before, folded.map(|()| state.expect("an event was folded"))))
    }
}

impl StreamHistory {
    /// Passes each event up to the point `at` to `fold`. Returns the version, position and time of the last of them.
    fn at<'a>(
        &'a self,
        at: At,
        fold: &'a mut Fold<'a>,
    ) -> BoxFuture<'a, Result<PastState<()>, StateError>> {
        Box::pin(async move {
            let last_version = self.check_read(at).await?;
            let commands = self.node.commands();
            let catalog = Some(&commands.releases.catalog);
            fold_upto(&*commands.node.journal, catalog, &self.stream, at, last_version, fold).await
        })
    }

    /// Checks that the caller may read the stream, and that the point `at` can be read. Returns the last version of the
    /// stream.
    async fn check_read(&self, at: At) -> Result<u64, StateError> {
        let stream = &self.stream;
        let commands = self.node.commands();
        let node = &commands.node;
        let journal = &*node.journal;
        node.copied.check_shard(stream)?;

        // No later write changes the state at a position that this node has applied.
        if !matches!(at, At::Position(position) if position.offset <= journal.applied().get()) {
            node.before_read().await?;
        }
        let applied = journal.applied().get();
        if let At::Position(position) = at {
            check_incarnation(journal, position)?;
            if position.offset > applied {
                let message = format!(
                    "this node has applied up to {}, and not yet {position}; try again",
                    node.position(applied)
                );
                return Err(Fault::new(FaultCode::PositionNotReached, message).into());
            }
        }

        let last_page = journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
        let newest = last_page.events.into_iter().next();
        if self.link.is_guarding() {
            let _entered = self.link.enter();
            self.guard(at, newest.as_ref().map(|event| &event.meta));
        }
        let Some(newest) = newest else {
            return Err(StateError::NoStream { stream: stream.clone() });
        };
        commands.streams.tenants.admit_read(stream, &self.scope).await?;

        let last = newest.meta.version;
        if let At::Version(version) = at
            && !(1..=last).contains(&version)
        {
            return Err(StateError::NoVersion { stream: stream.clone(), version, last });
        }
        Ok(last)
    }

    /// Adds a condition on the stream to the current transaction, unless the point `at` is in the past. `newest` is the
    /// last event of the stream.
    fn guard(&self, at: At, newest: Option<&EventMeta>) {
        let version = newest.map_or(0, |newest| newest.version);
        let can_change = match at {
            At::Position(_) => false,
            At::Version(wanted) => wanted > version,
            At::Time(_) | At::Latest => newest.is_none_or(|newest| at.includes(newest)),
        };
        if can_change {
            let stream = self.stream.clone();
            note_condition(self.node.commands(), Condition::StreamAt { stream, version });
        }
    }
}

/// Folds `stream` from its beginning, until the point `at` or until a page has reached `last_version`. That
/// second limit ends the read even if the stream keeps growing. With a `catalog`, no event is read in part.
pub(crate) async fn fold_upto<'a>(
    journal: &dyn Journal,
    catalog: Option<&JournalCatalog>,
    stream: &StreamName,
    at: At,
    last_version: u64,
    fold: &'a mut Fold<'a>,
) -> Result<PastState<()>, StateError> {
    let mut folded: Option<PastState<()>> = None;
    let mut after = Offset::ZERO;
    'pages: while folded.as_ref().is_none_or(|folded| folded.version < last_version) {
        let mut page = journal.stream_page(stream, after, PAGE).await?;
        if let Some(catalog) = catalog {
            catalog.mark_unread(&mut page.events).await?;
        }
        for event in &page.events {
            let meta = &event.meta;
            let is_included = at.includes(meta);

            // A gap in the versions means that events are forgotten, which is an error. The exception is a gap
            // right before a `BeginAgain` event at or before the requested point: that event carries the whole
            // state, so the forgotten ones are not needed.
            let expected_version = folded.as_ref().map_or(0, |folded| folded.version) + 1;
            let begins_again = is_included && event.boundary() == Some(Boundary::BeginAgain);
            if meta.version > expected_version && !begins_again {
                return Err(StateError::Forgotten { stream: stream.clone(), kept: meta.version });
            }

            if !is_included {
                if folded.is_none() {
                    return Err(StateError::BeforeFirst {
                        stream: stream.clone(),
                        position: meta.position,
                        at: meta.at,
                    });
                }
                // The previous event was the last one before the requested point.
                break 'pages;
            }

            fold_one(fold, event)?;
            folded = Some(PastState {
                state: (),
                version: meta.version,
                position: meta.position,
                at: meta.at,
            });
        }

        // Fail if the page made no progress. The stream is known to have more events, so the loop would never end.
        if page.upto <= after {
            let message = format!("the history of stream `{stream}` has a gap after {after}");
            return Err(Fault::new(FaultCode::Unreadable, message).into());
        }
        after = page.upto;
        tokio::task::yield_now().await;
    }
    folded.ok_or_else(|| StateError::NoStream { stream: stream.clone() })
}

impl At {
    /// True if `event` is at or before this point.
    fn includes(self, event: &EventMeta) -> bool {
        match self {
            Self::Version(version) => event.version <= version,
            Self::Position(position) => event.position.offset <= position.offset,
            Self::Time(time) => event.at <= time,
            Self::Latest => true,
        }
    }
}

/// Folds one event. A panic in the aggregate's method becomes a fault.
pub(crate) fn fold_one(fold: &mut Fold<'_>, event: &RecordedEvent) -> Result<(), Fault> {
    match catch_unwind(AssertUnwindSafe(|| fold(event))) {
        Ok(folded) => folded.map_err(|error| Fault::new(FaultCode::Unreadable, error.to_string())),
        Err(panic) => {
            let message = format!(
                "the fold of event `{}` at version {} of stream `{}` panicked: {}",
                event.name,
                event.meta.version,
                event.meta.stream,
                panic_message(&*panic)
            );
            Err(Fault::new(FaultCode::Panicked, message))
        }
    }
}

impl<A> fmt::Debug for StateHistory<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateHistory").field("stream", &self.history.stream).finish_non_exhaustive()
    }
}
