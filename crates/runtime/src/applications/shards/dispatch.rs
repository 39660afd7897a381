//! Sends a direct call to the shard of its key.
//!
//! If that shard is this node's own, the call goes to the local handler. Otherwise it goes to the import of that shard.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{self, Poll};

use catga_core::{Answer, Dispatch, Envelope, Fault, FaultCode, Request, Slot};

use super::Shards;
use crate::calls::Link;

/// Stands in for the handler of one message of a sharded contract.
pub(crate) struct ShardDispatch<M> {
    pub(crate) shards: Shards,
    /// One for each shard, by its number: the local handler for this node's own shard, and an import for each other
    /// one.
    pub(crate) handlers: Vec<Box<dyn Dispatch<M>>>,
    /// If this node is a shard, its links to the first few other shards. They remember which journal this shard had.
    pub(crate) witnesses: Vec<Arc<Link>>,
    /// The incarnation of this node's journal.
    pub(crate) incarnation: u64,
}

impl<M: Request> Dispatch<M> for ShardDispatch<M> {
    fn start<'a>(
        &'a self,
        message: M,
        mut envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        if let Some(envelope) = &mut envelope {
            // A client may have its position from another shard. Such a position would fail the call, so it is dropped.
            envelope.context.after.take_if(|seen| seen.incarnation != self.incarnation);
        }

        let asked = envelope.as_ref().and_then(|envelope| envelope.shard).map(usize::from);
        let chosen = check_journal(&self.witnesses)
            .and_then(|()| choose_shard(&self.shards, M::NAME, &message, asked));
        match chosen {
            Ok(number) => self.handlers[number].start(message, envelope, slot, cx),
            Err(fault) => Poll::Ready(Err(fault.into())),
        }
    }
}

/// Fails while one of the `witnesses` remembers a different journal of this shard.
///
/// Shard 0 may start while all others are down. If its data directory was empty by mistake, its start cannot notice
/// that. This check then stops the shard once another shard is back.
fn check_journal(witnesses: &[Arc<Link>]) -> Result<(), Fault> {
    let mut shards = witnesses.iter().filter_map(|link| link.shard.as_ref());
    if shards.any(|shard| shard.has_objection.load(Ordering::Relaxed)) {
        let why = "this shard has had another journal; see its health";
        return Err(Fault::new(FaultCode::DependencyUnavailable, why));
    }
    Ok(())
}

/// Returns the number of the shard that must handle `message`.
///
/// `asked` is the shard that the caller has already chosen, if any. If the key belongs to another shard, the call fails
/// and is not passed on. So two shards with different lists cannot send a call in a circle.
fn choose_shard(
    shards: &Shards,
    name: &str,
    message: &dyn Any,
    asked: Option<usize>,
) -> Result<usize, Fault> {
    if !shards.has_key((*message).type_id()) {
        return asked.ok_or_else(|| {
            Fault::invalid(format!(
                "`{name}` has no key that chooses a shard of `{}`; give it one, or use `ask_all`",
                shards.name()
            ))
        });
    }

    match shards.owner_of(message) {
        Some(owner) if asked.is_none_or(|asked| asked == owner) => Ok(owner),
        owner => Err(shards.placement.wrong_shard(
            &format!("the key of `{name}`"),
            owner,
            "give the caller the same shards and keys as the shards have",
        )),
    }
}
