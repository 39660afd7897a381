//! Passes a direct call to the shard of its key.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{self, Poll};

use catga_core::{Answer, Dispatch, Envelope, Fault, FaultCode, Request, Slot};

use super::Shards;
use crate::calls::Link;

pub(crate) struct ShardDispatch<M> {
    pub(crate) shards: Shards,
    /// By the number of the shard: the handler of this node, or an import.
    pub(crate) handlers: Vec<Box<dyn Dispatch<M>>>,
    /// On a shard, the links to some others, which know its journal.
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
            // A client may have its position from another shard.
            envelope.context.after.take_if(|seen| seen.incarnation != self.incarnation);
        }
        let asked = envelope.as_ref().and_then(|it| it.shard).map(usize::from);
        match check_journal(&self.witnesses)
            .and_then(|()| choose(&self.shards, (M::NAME, &message), asked))
        {
            Ok(number) => self.handlers[number].start(message, envelope, slot, cx),
            Err(fault) => Poll::Ready(Err(fault.into())),
        }
    }
}

/// Stops a shard 0 that has begun with an empty journal while the others were down.
fn check_journal(witnesses: &[Arc<Link>]) -> Result<(), Fault> {
    if witnesses.iter().flat_map(|it| &it.shard).any(|it| it.objects.load(Ordering::Relaxed)) {
        let why = "this shard has had another journal; see its health";
        return Err(Fault::new(FaultCode::DependencyUnavailable, why));
    }
    Ok(())
}

/// A shard that is `asked` never passes a call on, so shards with different lists cannot send it in a circle.
fn choose(
    shards: &Shards,
    (name, message): (&str, &dyn Any),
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
        Some(owner) if asked.is_none_or(|it| it == owner) => Ok(owner),
        owner => Err(shards.placement.wrong_shard(
            &format!("the key of `{name}`"),
            owner,
            "give the caller the same shards and keys as the shards have",
        )),
    }
}
