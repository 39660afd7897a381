//! The options that a caller can set on any call, such as an idempotency key, a principal or a deadline.

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{Context, Grants, MessageId, Position, TraceContext};

/// Options of a call, on [`Sending`](crate::Sending), [`Asking`](crate::Asking) and [`Appending`](crate::Appending).
///
/// A call that a handler makes inherits unset options from [`Context::current`].
pub trait CallOptions: Sized {
    /// The context of the call, created if there is none.
    fn context_mut(&mut self) -> &mut Context;

    /// Sets the command's message id. To retry a command, pass the id of the earlier call.
    #[must_use]
    fn id(mut self, id: MessageId) -> Self {
        self.context_mut().message_id = Some(id);
        self
    }

    /// Sets the idempotency key: a later call of the same command with the same key gets the first answer. A
    /// command with a blank key is refused.
    ///
    /// A query, or a command without a `Tx`, records nothing and runs again. Such a command can pass
    /// [its key](Context::key) on.
    #[must_use]
    fn key(mut self, key: impl Into<Arc<str>>) -> Self {
        self.context_mut().key = Some(key.into());
        self
    }

    /// Sets how long the [`key`](Self::key) is remembered: a day by default, and 30 days at most. Downtime does not
    /// count. If several calls use the key, only the setting of the call that gets recorded applies. A call without a
    /// key ignores this option.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use catga_runtime::{CallOptions, Node};
    /// # async fn example<Pay: catga_vocabulary::Command>(node: Node, pay: Pay) {
    /// let week = Duration::from_secs(7 * 24 * 60 * 60);
    /// let answer = node.send(pay).key("invoice-17").remembered(week).await;
    /// # }
    /// ```
    #[must_use]
    fn remembered(mut self, time: Duration) -> Self {
        self.context_mut().key_retention = Some(time);
        self
    }

    /// Sets the authenticated caller.
    ///
    /// A call from a handler then inherits neither the tenant nor the grants of the current caller.
    #[must_use]
    fn principal(mut self, principal: impl Into<Arc<str>>) -> Self {
        let context = self.context_mut();
        let principal = principal.into();
        // The context may be copied from another caller, whose grants must not carry over.
        if context.principal.as_ref().is_some_and(|former| *former != principal) {
            context.grants = Grants::NONE;
        }
        context.principal = Some(principal);
        context.key_owner = None;
        self
    }

    /// Sets the grants of the caller.
    #[must_use]
    fn grants(mut self, grants: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.context_mut().grants = grants.into_iter().collect();
        self
    }

    /// Sets the [tenant](crate::Builder::separate_tenants) for which the call acts. Each tenant has its own
    /// [keys](Self::key).
    #[must_use]
    fn tenant(mut self, tenant: impl Into<Arc<str>>) -> Self {
        self.context_mut().tenant = Some(tenant.into());
        self
    }

    /// Sets the correlation id.
    #[must_use]
    fn correlation(mut self, correlation: impl Into<Arc<str>>) -> Self {
        self.context_mut().correlation = Some(correlation.into());
        self
    }

    /// Makes the call part of this trace.
    #[must_use]
    fn trace(mut self, trace: TraceContext) -> Self {
        self.context_mut().trace = Some(trace);
        self
    }

    /// Sets how long the caller waits.
    ///
    /// A query, or a command without a `Tx`, runs in the caller's task and has no deadline by default. Its handler is
    /// dropped 50 ms after the deadline, and the outcome of such a command is then unknown.
    #[must_use]
    fn deadline(mut self, deadline: Duration) -> Self {
        self.context_mut().deadline = Some(deadline);
        self
    }

    /// Makes the call read no state older than `position`, such as the position of the caller's last write.
    #[must_use]
    fn after(mut self, position: Position) -> Self {
        self.context_mut().after = Some(position);
        self
    }

    /// Replaces the context, so that the call inherits nothing from a calling handler. These options keep their earlier
    /// values unless `context` sets them: the id, the key, the key's retention, the deadline and the position.
    #[must_use]
    fn context(mut self, context: Context) -> Self {
        replace_context(self.context_mut(), context);
        self
    }
}

/// Replaces `current` by `new`, but keeps the options that belong to this one call.
pub(super) fn replace_context(current: &mut Context, new: Context) {
    let former = std::mem::replace(current, new.without_key_of_handler());
    current.message_id = current.message_id.or(former.message_id);
    current.key = current.key.take().or(former.key);
    current.key_retention = current.key_retention.or(former.key_retention);
    current.deadline = current.deadline.or(former.deadline);
    current.after = current.after.or(former.after);
}
