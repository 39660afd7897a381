use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_core::{
    Aggregate, Boundary, CallSite, Context, Fault, FaultCode, FoldError, Offset, Position,
    RecordedEvent, StreamName, Timestamp, panic_message,
};
use catga_host::BoxFuture;

use crate::FindingCode;
use crate::base::context::check_incarnation;
use crate::command::Running;

/// The number of events per read.
const PAGE: usize = 1000;

tokio::task_local! {
    /// Is set while a subscriber with a `Tx` runs. Its call site is that of any other attempt.
    pub(crate) static DELIVERY_WITH_TX: ();
}

/// The states that an aggregate has had. [`Node::state`](crate::Node::state) returns it.
#[must_use = "nothing is read before `at`"]
pub struct StateHistory<A> {
    history: StreamHistory,
    aggregate: PhantomData<fn() -> A>,
}

/// A [`StateHistory`] without the type of its aggregate, so that it is compiled once.
struct StreamHistory {
    node: Arc<dyn Running>,
    stream: StreamName,
    /// The tenant of the call that has asked.
    tenant: Option<Arc<str>>,
}

/// Folds the next event into a state that the caller keeps.
type Fold<'a> = dyn FnMut(&RecordedEvent) -> Result<(), FoldError> + Send + 'a;

/// A point in the history of an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum At {
    /// After the event with this version, from 1.
    Version(u64),
    /// After everything up to this position of the journal.
    Position(Position),
    /// Before the first event that is later than this time.
    Time(Timestamp),
    /// After all events that this node has applied.
    Latest,
}

/// A state that an aggregate has had.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastState<A> {
    /// The state.
    pub state: A,
    /// The version of the last event in it.
    pub version: u64,
    /// The position of that event.
    pub position: Position,
    /// The time of that event.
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
    /// The point is before its first event.
    #[error("stream `{stream}` begins later: its first event is at {position}, {at}")]
    BeforeFirst {
        /// The stream of the aggregate.
        stream: StreamName,
        /// The position of its first event.
        position: Position,
        /// The time of its first event.
        at: Timestamp,
    },
    /// The events up to the point are forgotten. A stream that has ended has no state left then.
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
    pub(crate) fn new(node: Arc<dyn Running>, stream: StreamName) -> Self {
        let history = StreamHistory { node, stream, tenant: Context::current().tenant };
        Self { history, aggregate: PhantomData }
    }

    /// Reads the stream also if it belongs to [another tenant](crate::Builder::separate_tenants).
    pub fn all_tenants(mut self) -> Self {
        self.history.tenant = None;
        self
    }

    /// Folds the events up to a point.
    ///
    /// # Errors
    /// When the aggregate does not exist at this point; when its events are forgotten; when an event cannot be read or
    /// folded; and when the position belongs to another incarnation, or this node has not applied it yet.
    pub async fn at(&self, at: At) -> Result<PastState<A>, StateError> {
        let mut state: Option<A> = None;
        let mut fold = |event: &RecordedEvent| -> Result<(), FoldError> {
            state = Some(event.fold_into(state.take())?);
            Ok(())
        };
        let folded = self.history.at(at, &mut fold).await?;
        Ok(folded.map(|()| state.expect("an event was folded")))
    }
}

impl StreamHistory {
    fn at<'a>(
        &'a self,
        at: At,
        fold: &'a mut Fold<'a>,
    ) -> BoxFuture<'a, Result<PastState<()>, StateError>> {
        Box::pin(async move {
            let last = self.admit(at).await?;
            self.fold_upto(at, last, fold).await
        })
    }

    /// Checks that the caller may read the stream at this point, and returns its last version.
    async fn admit(&self, at: At) -> Result<u64, StateError> {
        let stream = &self.stream;
        let journal = &*self.node.commands().node.journal;
        self.node.commands().node.copied.check_shard(stream)?;
        if at == At::Latest && has_tx() {
            self.report_unguarded();
        }
        let applied = journal.applied().get();
        if let At::Position(position) = at {
            check_incarnation(journal, position)?;
            if position.offset > applied {
                let message = format!(
                    "this node has applied up to {}, and not yet {position}; try again",
                    self.node.commands().node.position(applied)
                );
                return Err(Fault::new(FaultCode::PositionNotReached, message).into());
            }
        }
        let newest = journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
        let Some(newest) = newest.events.into_iter().next() else {
            return Err(StateError::NoStream { stream: stream.clone() });
        };
        self.node.commands().streams.tenants.admit(stream, self.tenant.as_deref()).await?;
        let last = newest.meta.version;
        if let At::Version(version) = at
            && !(1..=last).contains(&version)
        {
            return Err(StateError::NoVersion { stream: stream.clone(), version, last });
        }
        Ok(last)
    }

    async fn fold_upto<'a>(
        &self,
        at: At,
        last: u64,
        fold: &'a mut Fold<'a>,
    ) -> Result<PastState<()>, StateError> {
        let stream = &self.stream;
        let journal = &*self.node.commands().node.journal;
        let mut folded: Option<PastState<()>> = None;
        let mut after = Offset::ZERO;
        'pages: while folded.as_ref().is_none_or(|folded| folded.version < last) {
            let page = journal.stream_page(stream, after, PAGE).await?;
            for event in &page.events {
                let meta = &event.meta;
                let is_included = match at {
                    At::Version(version) => meta.version <= version,
                    At::Position(position) => meta.position.offset <= position.offset,
                    At::Time(time) => meta.at <= time,
                    At::Latest => true,
                };
                let follows = folded.as_ref().map_or(0, |folded| folded.version) + 1;
                let begins_again = is_included && event.boundary() == Some(Boundary::BeginAgain);
                if meta.version > follows && !begins_again {
                    return Err(StateError::Forgotten {
                        stream: stream.clone(),
                        kept: meta.version,
                    });
                }
                if !is_included {
                    if folded.is_none() {
                        let position = meta.position;
                        let at = meta.at;
                        let stream = stream.clone();
                        return Err(StateError::BeforeFirst { stream, position, at });
                    }
                    break 'pages;
                }
                fold_one(fold, event)?;
                let version = meta.version;
                let position = meta.position;
                let at = meta.at;
                folded = Some(PastState { state: (), version, position, at });
            }
            if page.upto <= after {
                let message = format!("the history of stream `{stream}` has a gap after {after}");
                return Err(Fault::new(FaultCode::Unreadable, message).into());
            }
            after = page.upto;
            tokio::task::yield_now().await;
        }
        folded.ok_or_else(|| StateError::NoStream { stream: stream.clone() })
    }

    /// A condition in its place would make handlers conflict that have never done so, or that change the stream by a
    /// nested command.
    fn report_unguarded(&self) {
        let category = self.stream.category();
        let message = format!(
            "a handler or a subscriber with a `Tx` has read the latest state of a `{category}` by `node.state`, \
             which adds no condition, so two commands can decide from one state; use `tx.load`, or \
             `At::Position(node.position())` if the decision needs no guard"
        );
        let finding = FindingCode::StateUnguarded.finding(message).with("category", category);
        self.node.commands().node.findings.warn(finding);
    }
}

fn has_tx() -> bool {
    CallSite::current() == CallSite::Transaction || DELIVERY_WITH_TX.try_with(|()| ()).is_ok()
}

/// Folds one event. Catches a panic of the aggregate's method.
fn fold_one(fold: &mut Fold<'_>, event: &RecordedEvent) -> Result<(), Fault> {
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
