//! Lets the work items (jobs and saga steps) of other shards skip the edge layers, as local items do. Edge layers are
//! the middleware around a whole call.
//!
//! Items have no grants (permissions), so an edge layer that authorizes callers would reject them. The receiving shard
//! therefore marks the context of each such item, and [`UnlessPassedWork`] bypasses the layers for a marked context.

use std::sync::{Arc, LazyLock};

use catga_vocabulary::{Call, Context, Layer};
use futures_util::future::Either;

use crate::command::admission::work_keys::OWNER;

/// The mark of a work item from another shard. It is stored in `Context::key_owner`. Its text is `OWNER`, the same as
/// for any item of another application, and it is recognized only by its address in memory. So no request can forge the
/// mark, and a nested call does not inherit it.
static MARK: LazyLock<Arc<str>> = LazyLock::new(|| OWNER.into());

/// Marks `context` as that of a work item from another shard.
pub(super) fn mark(context: &mut Context) {
    context.key_owner = Some(Arc::clone(&MARK));
}

/// True if `context` is that of a work item from another shard.
#[inline]
pub(crate) fn is_marked(context: &Context) -> bool {
    context.key_owner.as_ref().is_some_and(|owner| Arc::ptr_eq(owner, &MARK))
}

/// Applies the layers `E` to every call, except to a work item from another shard. `E` is the edge layers of a service,
/// or all layers of a saga.
pub(crate) struct UnlessPassedWork<E>(pub(crate) Arc<E>);

impl<E: Layer> Layer for UnlessPassedWork<E> {
    #[inline]
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        if is_marked(call.context()) {
            Either::Left(call.proceed())
        } else {
            Either::Right(self.0.around(call))
        }
    }
}
