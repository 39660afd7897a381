//! Routes a direct call (a command or a query whose caller waits for the answer) to the shard that owns the message's
//! key.
//!
//! If that shard is this node's own, the call goes to the local handler. Otherwise it goes to an *import*, a handler
//! that sends the call to the other shard.

use std::any::Any;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{self, Poll};

use catga_vocabulary::{Answer, Dispatch, Envelope, Fault, Request, Slot};

use super::Shards;
use super::witnesses::Witnesses;

/// Stands in for the handler of one message of a sharded contract.
pub(crate) struct ShardDispatch<M> {
    pub(crate) shards: Shards,
    /// Indexed by shard number. This node's own shard has the local handler, and every other shard has an import.
    pub(crate) handlers: Vec<Box<dyn Dispatch<M>>>,
    pub(crate) witnesses: Witnesses,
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
        let handler = match choose_shard(&self.shards, M::NAME, &message, asked) {
            Ok(number) => &self.handlers[number],
            Err(fault) => return Poll::Ready(Err(fault.into())),
        };
        if self.witnesses.agree() {
            return handler.start(message, envelope, slot, cx);
        }
        slot.start(cx, || async move {
            self.witnesses.wait_until_they_agree().await?;
            let mut slot = pin!(Slot::new());
            let mut call = Some((message, envelope));
            poll_fn(|cx| match call.take() {
                Some((message, envelope)) => handler.start(message, envelope, slot.as_mut(), cx),
                None => slot.as_mut().poll(cx).expect("a call that is pending is in its slot"),
            })
            .await
        })
    }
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
