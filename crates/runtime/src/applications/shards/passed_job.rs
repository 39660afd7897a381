//! Lets the sends and steps of other shards skip the edge layers, as they do within one journal. They have no grants,
//! so a layer that authorizes callers would reject them.

use std::sync::{Arc, LazyLock};

use catga_core::{Call, Context, Layer};
use futures_util::future::Either;

use crate::command::admission::job_keys::OWNER;

/// The owner of the keys of all jobs. Its address marks a job of another shard: no request can name that, and no nested
/// call inherits it.
static MARK: LazyLock<Arc<str>> = LazyLock::new(|| OWNER.into());

pub(super) fn mark(context: &mut Context) {
    context.key_owner = Some(Arc::clone(&MARK));
}

#[inline]
pub(crate) fn is_marked(context: &Context) -> bool {
    context.key_owner.as_ref().is_some_and(|owner| Arc::ptr_eq(owner, &MARK))
}

/// The edge layers of a service, or all layers of a saga.
pub(crate) struct UnlessPassedJob<E>(pub(crate) Arc<E>);

impl<E: Layer> Layer for UnlessPassedJob<E> {
    #[inline]
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        match is_marked(call.context()) {
            true => Either::Left(call.proceed()),
            false => Either::Right(self.0.around(call)),
        }
    }
}
