//! The call that `node.append(…)` returns, which records events in one stream without a handler.

use std::any::TypeId;
use std::marker::PhantomData;

use catga_host::{BoxFuture, timeout};
use catga_vocabulary::{
    Context, EventShape, Fault, Offset, Outcome, Position, Source, StreamEvent, Timestamp,
    count_side_effects, new_event,
};

use super::in_tx::{is_keyed, unkeyed_append};
use crate::CallOptions;
use crate::command::direct_append::DirectAppend;
use crate::node::NodeInner;

/// A pending append of events to one stream of the aggregate `S`, returned by [`Node::append`](crate::Node::append).
/// Set [options](CallOptions) such as a key, and await it.
///
/// If the future is dropped, the events may still be recorded. Retry the append with the same key to find out.
///
/// An append has at least one event, and at most `limits.command_bytes`. Its events are decoded together, so very large
/// appends can slow each load of their stream.
///
/// # Retries
/// All streams share the keys of appends. A retry with the same key and events gets the first result, whatever version
/// or token it names. Other events, or another `original_time`, fail with `payload-mismatch`. So can the same events,
/// if their type or the order of a `HashMap` has changed. Read the stream before you use a new key.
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
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> catga::Result<()> {
/// let node = Catga::builder().start().await?;
/// let deposits = [5, 20].map(|cents| Deposited { account: 7, cents });
/// let appended = node.append(deposits).expect(0).key("statement-17").await?;
/// assert_eq!(appended.version, 2);
/// # Ok(())
/// # }
/// ```
#[must_use = "events that are not awaited are not recorded"]
pub struct Appending<'a, S> {
    node: &'a NodeInner,
    /// The events so far; `Err` if an event could not be added. That fault is returned when the call is awaited.
    append: Result<DirectAppend, Fault>,
    context: Context,
    /// True if the unset fields of `context` are to be filled from the calling handler's context. False once the caller
    /// has replaced the whole context.
    inherits: bool,
    /// True if a handler with a `Tx` makes the call.
    is_in_tx: bool,
    stream: PhantomData<fn(S)>,
}

/// Where [`Node::append`](crate::Node::append) has recorded its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The version of the last event in its stream.
    pub version: u64,
    /// The position of the events in the journal, for reads on other nodes.
    pub position: Position,
}

impl<'a, S> Appending<'a, S> {
    pub(crate) fn new(node: &'a NodeInner, is_in_tx: bool) -> Self {
        let append = Ok(DirectAppend::default());
        let context = Context::default();
        Self { node, append, context, inherits: true, is_in_tx, stream: PhantomData }
    }

    /// Adds `events`. Their type may differ from that of the earlier events.
    pub fn and<E: StreamEvent<Stream = S>>(mut self, events: impl IntoIterator<Item = E>) -> Self {
        let streams = &self.node.commands.streams;
        self.append = self.append.and_then(|mut append| {
            streams.admit_event(TypeId::of::<E>(), EventShape::of::<E>)?;
            append.index_check = E::INDEX_CHECK;
            for event in events {
                append.push(new_event(&event)?.0, E::place_in_stream())?;
            }
            Ok(append)
        });
        self
    }

    /// Records the events only if the stream is at `version`, which is zero for a stream that does not exist.
    /// Otherwise the fault is `wrong-version`.
    pub fn expect(mut self, version: u64) -> Self {
        if let Ok(append) = &mut self.append {
            append.expected = Some(version);
        }
        self
    }

    /// Imports the events with their original `time`, which must not be in the future. Views and aggregates fold
    /// them. Subscribers, outboxes and sagas skip them, unless they declare `imported_events`.
    pub fn original_time(mut self, time: Timestamp) -> Self {
        if let Ok(append) = &mut self.append {
            append.at = Some(time);
        }
        self
    }

    /// Records the events only while the lease `name` has `token`. Otherwise the fault is `lease-lost`.
    pub fn require_lease(mut self, name: &str, token: u64) -> Self {
        if let Ok(append) = &mut self.append {
            append.leases.push((name.to_owned(), token));
        }
        self
    }
}

impl<S> CallOptions for Appending<'_, S> {
    fn context_mut(&mut self) -> &mut Context {
        &mut self.context
    }

    fn context(mut self, context: Context) -> Self {
        super::options::replace_context(&mut self.context, context);
        self.inherits = false;
        self
    }
}

impl<'a, S> IntoFuture for Appending<'a, S> {
    type Output = Result<Appended, Fault>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let is_refused = self.is_in_tx && !is_keyed(&self.context);
        let append = if is_refused { Err(unkeyed_append()) } else { self.append };
        run(self.node, append, self.context, self.inherits)
    }
}

/// Records the events, and waits until the views have them. It is not generic, so that only this crate compiles it.
fn run(
    node: &NodeInner,
    append: Result<DirectAppend, Fault>,
    mut context: Context,
    inherits: bool,
) -> BoxFuture<'_, Result<Appended, Fault>> {
    Box::pin(async move {
        let append = append?;
        node.context.lifecycle.check_call()?;
        if inherits {
            context.inherit();
        }
        if let Some(seen) = context.after {
            crate::base::context::check_incarnation(&*node.context.journal, seen)?;
        }

        count_side_effects(1);
        let (offset, version) =
            append.run(&node.commands, &context).await.inspect_err(|fault| {
                if fault.outcome() == Outcome::NotExecuted {
                    count_side_effects(-1);
                }
            })?;
        wait_until_folded(node, offset).await;
        Ok(Appended { version, position: node.context.position(offset) })
    })
}

/// Waits a bounded time until the views and tables of this node have the effect at `offset`.
pub(crate) async fn wait_until_folded(node: &NodeInner, offset: Offset) {
    let host = &node.context.host;
    let wait = node.context.limits.visible_wait;
    let visible = async {
        node.projections.reach(offset).await;
        node.tables.reach(offset, host).await;
    };
    let _ = timeout(&**host, wait, visible).await;
}

catga_vocabulary::debug_struct!([S] Appending<'_, S>);
