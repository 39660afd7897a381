//! Refuses the calls that the rerun of a handler with a `Tx` would repeat.
//!
//! For example, a handler loads a shelf, awaits a charge, and records the sale. After a conflict on the shelf it runs
//! again, and would charge again. So it may only make calls that have an idempotency key. The rule also holds for
//! subscribers with a `Tx`, and for the layers, queries and commands without a `Tx` that run within either.

use catga_vocabulary::{CallSite, Context, Fault, TxLink};

/// Remembers that a handle to the node was taken or cloned within a `Tx`.
///
/// A spawned task has none of the handler's thread-local state, but it needs a handle of its own. So the handle carries
/// the rule into that task. A handle that the task reaches through an `Arc` is not cloned, and so has no mark.
pub(crate) struct TxMark {
    is_marked: bool,
    /// Lets the reads of that task guard the transaction.
    pub(crate) link: TxLink,
}

impl TxMark {
    pub(crate) const NONE: Self = Self { is_marked: false, link: TxLink::NONE };

    /// True if a call through the marked handle belongs to one run of a handler with a `Tx`.
    #[inline]
    pub(crate) fn is_in_tx(&self) -> bool {
        self.is_marked || CallSite::has_tx()
    }
}

impl Clone for TxMark {
    #[inline]
    fn clone(&self) -> Self {
        Self { is_marked: self.is_in_tx(), link: self.link.clone() }
    }
}

/// True if the journal recognizes a repetition of the call with `context`.
pub(super) fn is_keyed(context: &Context) -> bool {
    context.key.is_some() || context.message_id.is_some()
}

#[cold]
pub(super) fn unkeyed_command(name: &str) -> Fault {
    refusal(
        &format!("call `{name}` without a key"),
        "write `tx.send(command)`, or use a saga. To await the answer, write `node.send(command).key(…)` with a key \
         that is the same in each run",
    )
}

#[cold]
pub(super) fn unkeyed_append() -> Fault {
    refusal(
        "call `node.append` without a key",
        "write `tx.append(event)`, or add `.key(…)` with a key that is the same in each run",
    )
}

#[cold]
pub(crate) fn publication(name: &str, is_ephemeral: bool) -> Fault {
    let remedy = if is_ephemeral {
        "write `tx.send(command)`, and publish in a handler without a `Tx`"
    } else {
        "write `tx.append(event)`"
    };
    refusal(&format!("publish `{name}`"), remedy)
}

#[cold]
pub(crate) fn extra_occurrence(schedule: &str) -> Fault {
    refusal(&format!("run the schedule `{schedule}`"), "write `tx.send(command)`")
}

fn refusal(action: &str, remedy: &str) -> Fault {
    let message = format!(
        "a handler with a `Tx` cannot {action}, since it runs again after each conflict; {remedy}"
    );
    // A layer or a spawned task may drop the fault.
    tracing::error!("{message}");
    Fault::internal(message)
}
