//! Passes a command or a query from its caller to its handler.
//!
//! Before a handler starts, the node checks that it still accepts calls. A read first waits until this node is as
//! current as the caller demands: by default, it and the views of the handler must have each acknowledged write.

use std::any::{Any, TypeId};
use std::pin::Pin;
use std::task;
use std::task::Poll;

use catga_host::timeout;
use catga_vocabulary::{
    Answer, Context, CurrentCall, Envelope, Failure, Fault, ReadLevel, Request, Slot,
};

use super::NodeInner;
use super::call::future::CallFuture;
use crate::applications::{self, is_command, shards};
use crate::base::context::{check_incarnation, not_reached};
use crate::base::reads::{Reads, naming_local};

impl NodeInner {
    /// Fails if an axum handler of a shard sends `M` with an idempotency key that only this shard would record.
    #[inline]
    pub(crate) fn check_shard_of_key<M: Request>(&self, context: &Context) -> Result<(), Fault> {
        let has_key = is_command::<M>() && context.key.is_some();
        if has_key && self.applications.shard.is_some() {
            return self.check_keyed_on_shard(M::NAME);
        }
        Ok(())
    }

    fn check_keyed_on_shard(&self, command: &str) -> Result<(), Fault> {
        if !CurrentCall::is_at_any_shard() || !self.applications.lacks_shard_key(command) {
            return Ok(());
        }
        Err(Fault::internal(format!(
            "an axum handler sends `{command}` with a key, and a retry at another shard would run it again. Add the \
             command to the contract of the shards, with `.key(…)` in place of `.local::<…>()`. If it is imported, \
             send a saga of that contract that sends it"
        )))
    }

    /// Starts the handler of `message` and polls it once. If the handler is still pending, `slot` holds its future.
    #[inline]
    pub(crate) fn start<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        if self.context.lifecycle.is_running() {
            self.registry.start(message, envelope, slot, cx)
        } else {
            self.start_in_shutdown(message, envelope, slot, cx)
        }
    }

    /// As [`start`](Self::start), once the shutdown has begun. Only the work in flight may still call the node then.
    ///
    /// This is a separate function, so that the fast path of a running node need not save its arguments across the
    /// call of `check_call`.
    #[cold]
    #[inline(never)]
    fn start_in_shutdown<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        match self.context.lifecycle.check_call() {
            Ok(()) => self.registry.start(message, envelope, slot, cx),
            Err(fault) => Poll::Ready(Err(Failure::Fault(fault))),
        }
    }

    /// Returns the reads of the handler of `message_type` if it can start at once. Otherwise the query must go through
    /// [`read`](Self::read), which is slower.
    #[inline]
    pub(crate) fn reads_without_wait(
        &self,
        message_type: TypeId,
        level: ReadLevel,
    ) -> Option<Reads> {
        let context = &*self.context;
        match level {
            ReadLevel::Linearizable => {
                let is_current = context.is_confirmed() && self.views_are_current(message_type);
                is_current.then(|| Reads::confirmed_on(context))
            }
            ReadLevel::Local => {
                // Another application would answer at the default level, unless `read` passes this one on.
                let may_be_answered_elsewhere = self.applications.shard.is_some()
                    || self.applications.imported.contains(&message_type);
                context.note_reader();
                (!may_be_answered_elsewhere).then_some(Reads::Local)
            }
            _ => None,
        }
    }

    /// True if the views that the handler of `message_type` reads have all that this node has applied.
    #[inline]
    fn views_are_current(&self, message_type: TypeId) -> bool {
        let applied = self.context.journal.applied().get();
        self.all_views.are_at(applied)
            || self.views.get(&message_type).is_none_or(|views| views.are_at(applied))
    }

    /// Handles a read once this node has reached the position that the caller has seen. A linearizable read also waits
    /// for all acknowledged writes.
    pub(crate) async fn read<M: Request>(
        &self,
        message: M,
        mut envelope: Option<Box<Envelope>>,
        level: ReadLevel,
    ) -> Answer<M::Reply, M::Error> {
        let own_level = self.own_level(&message, &mut envelope, level);
        if let Some(own_level) = own_level {
            self.wait_for_level(TypeId::of::<M>(), envelope.as_deref(), own_level).await?;
        }

        let reads = match own_level {
            _ if is_command::<M>() => Reads::current(&self.context),
            _ if level == ReadLevel::Local => Reads::Local,
            Some(ReadLevel::Linearizable) => Reads::confirmed_on(&self.context),
            Some(_) => Reads::Session,
            // Only the layers of the query run here, and this node has waited for nothing.
            None => Reads::current(&self.context),
        };
        reads.scope(CallFuture::new(self, message, envelope)).await
    }

    /// Returns the read level that this node itself must reach, if the caller asks for `level`.
    ///
    /// If another application or another shard answers the query, there is none. The level is then passed on in
    /// `envelope`, so that the answering application waits instead.
    fn own_level(
        &self,
        message: &dyn Any,
        envelope: &mut Option<Box<Envelope>>,
        level: ReadLevel,
    ) -> Option<ReadLevel> {
        let own_shard = self.applications.shard.as_ref();
        let is_answered_elsewhere = self.applications.imported.contains(&(*message).type_id())
            || own_shard.is_some_and(|own_shard| {
                let asked_shard = envelope.as_ref().and_then(|envelope| envelope.shard);
                own_shard.passes_on(message, asked_shard)
            });
        if is_answered_elsewhere {
            applications::pass_level(envelope.get_or_insert_default(), level);
            return None;
        }

        // The position that the caller has seen may belong to another shard's journal. If so, or if the caller is a
        // client, `read_level` drops the position and makes the read linearizable.
        if own_shard.is_some()
            && let Some(envelope) = envelope
        {
            return Some(shards::read_level(envelope, level, self.context.journal.incarnation()));
        }
        Some(level)
    }

    /// Waits until this node is current enough for the call. That concerns the journal, and each view that the handler
    /// of `message_type` reads.
    ///
    /// This function is not generic, so that a program has one copy of its code for all messages.
    async fn wait_for_level(
        &self,
        message_type: TypeId,
        envelope: Option<&Envelope>,
        level: ReadLevel,
    ) -> Result<(), Fault> {
        self.context.note_reader();
        // A caller can shorten the deadline of the node, but cannot extend it.
        let call_context = envelope.map(|envelope| &envelope.context);
        let limit = call_context
            .and_then(|context| context.deadline)
            .unwrap_or(self.context.limits.deadline)
            .min(self.context.limits.deadline);

        let seen = call_context.and_then(|context| context.after);
        if let Some(seen) = seen {
            check_incarnation(&*self.context.journal, seen)?;
        }
        let mut wanted = seen;
        if level == ReadLevel::Linearizable {
            // A stopped node would ask for a leader in vain.
            self.context.lifecycle.check_call()?;
            if !self.context.is_confirmed() {
                Box::pin(self.context.confirm_read(limit)).await?;
            }
            let head = self.context.position(self.context.journal.applied().get());
            wanted = Some(wanted.map_or(head, |seen| seen.max(head)));
        }

        if let Some(position) = wanted {
            let views = self.views.get(&message_type);
            let applied = self.context.journal.applied();
            let reached = async {
                match views {
                    Some(views) => views.reach_after(applied, position.offset).await,
                    None => applied.reach(position.offset).await,
                }
            };
            let limit = limit.min(self.context.limits.visible_wait);
            if !timeout(&*self.context.host, limit, reached).await.unwrap_or(false) {
                let fault = not_reached(&format!("position {position}"));
                // A local read would wait for the caller's position too.
                return Err(if seen.is_some() { fault } else { naming_local(fault) });
            }
        }
        Ok(())
    }
}
