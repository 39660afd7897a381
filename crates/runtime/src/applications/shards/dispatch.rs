//! Routes a direct call (a command or a query whose caller waits for the answer) to the shard that owns the message's
//! key.
//!
//! If that shard is this node's own, the call goes to the local handler. Otherwise it goes to an *import*, a handler
//! that sends the call to the other shard.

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
    /// Indexed by shard number. This node's own shard has the local handler, and every other shard has an import.
    pub(crate) handlers: Vec<Box<dyn Dispatch<M>>>,
    /// If this node is a shard, its links to the first few other shards. Those shards remember which journal this shard
    /// had, and so can reveal that it was lost; see `check_journal`.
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
            // `after` is the journal position that the client has last seen. Drop it if it belongs to another journal,
            // such as another shard's, since it would fail the call.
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
/// A shard normally makes this check when it starts. But shard 0 may start while all others are down, and then cannot
/// notice if its data directory is empty by mistake. So the check is also made for each call, and fails once a witness
/// is back.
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
/// and is not passed on. Otherwise two shards that disagree about a key could pass the call back and forth for ever.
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
