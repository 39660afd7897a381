//! The call whose handler this thread is polling.
//!
//! It is a thread-local value that is set for the time of each poll, so it needs no runtime.

use std::cell::RefCell;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use super::NOTES;
use crate::{Context, JobHandle};

thread_local! {
    static CURRENT: RefCell<Option<Arc<Inherited>>> = const { RefCell::new(None) };
}

/// Returns the time until a deadline. This crate has no clock.
type Remaining = Arc<dyn Fn() -> Duration + Send + Sync>;

#[derive(Clone, Default)]
struct Inherited {
    context: Context,
    remaining: Option<Remaining>,
    /// True in an axum handler of a shard, but not in the handlers that it calls.
    is_at_any_shard: bool,
}

/// Makes the context of a call the [current](Context::current) one while its handler runs.
#[derive(Default)]
pub struct CurrentCall(Option<Arc<Inherited>>);

impl CurrentCall {
    /// Leaves the current call as it is.
    pub const NONE: Self = Self(None);

    /// The call with `context`, without its deadline. It allocates only if there is something to inherit or to hide.
    pub fn of(context: &Context) -> Self {
        let context = inheritable(context);
        if context == Context::default() && context.job.is_none() && !Self::is_set() {
            return Self::NONE;
        }
        Self(Some(Arc::new(Inherited { context, ..Inherited::default() })))
    }

    /// The current call, as the attempt after `failed_attempts` failures. Without a failure, it changes nothing.
    pub(crate) fn of_retry(failed_attempts: u32) -> Self {
        if failed_attempts == 0 {
            return Self::NONE;
        }
        Self::of(&Context { failed_attempts, ..Context::inherited() })
    }

    /// The call with `context`. `remaining` returns the time until its deadline.
    pub fn with_deadline(
        context: &Context,
        remaining: impl Fn() -> Duration + Send + Sync + 'static,
    ) -> Self {
        let remaining: Option<Remaining> = Some(Arc::new(remaining));
        let context = inheritable(context);
        Self(Some(Arc::new(Inherited { context, remaining, ..Inherited::default() })))
    }

    /// The request with `context`, for its axum handler. A key that the handler sets belongs to `key_owner`, one of the
    /// [`key_owners`](super::key_owners).
    #[doc(hidden)]
    pub fn of_request(context: &Context, key_owner: &str) -> Self {
        let context = Context { key_owner: Some(key_owner.into()), ..inheritable(context) };
        Self(Some(Arc::new(Inherited { context, ..Inherited::default() })))
    }

    /// The current call, for an axum handler whose request may be repeated at any shard.
    #[doc(hidden)]
    pub fn at_any_shard() -> Self {
        Self(Some(Arc::new(Inherited { is_at_any_shard: true, ..Self::copy() })))
    }

    /// True while this thread polls such a [handler](Self::at_any_shard).
    #[doc(hidden)]
    pub fn is_at_any_shard() -> bool {
        CURRENT.with_borrow(|current| current.as_ref().is_some_and(|call| call.is_at_any_shard))
    }

    /// The current call, with a key that stands for the call of the handler `name` with `context`.
    pub(crate) fn with_key(name: &str, context: &Context) -> Self {
        let Some(key) = &context.key else { return Self::NONE };
        // A nested command has the keys of the program, which no caller may choose.
        let owner = context.owner_of_key().unwrap_or_default();
        // With the length, no blank in a key makes it pass for that of another owner.
        let key: Arc<str> = format!("{name} {} {key} {owner}", key.len()).trim_end().into();

        let mut call = Self::copy();
        call.context.key = Some(Arc::clone(&key));
        call.context.key_of_handler = Some(key);
        Self(Some(Arc::new(call)))
    }

    /// A copy of the current call, for one run of a handler with a `Tx`. The tenant for which that run acts ends with
    /// the run.
    #[doc(hidden)]
    pub fn nested() -> Self {
        Self(Some(Arc::new(Self::copy())))
    }

    /// Gives the current call a tenant, until its scope ends.
    pub(crate) fn set_tenant(tenant: &Arc<str>) {
        CURRENT.with_borrow_mut(|current| {
            if let Some(current) = current {
                Arc::make_mut(current).context.tenant = Some(Arc::clone(tenant));
            }
        });
    }

    fn copy() -> Inherited {
        CURRENT.with_borrow(|current| current.as_deref().cloned().unwrap_or_default())
    }

    /// True while this thread polls the handler of a call that has a context.
    #[inline]
    pub fn is_set() -> bool {
        NOTES.with(|notes| notes.has_call.get())
    }

    /// Runs `work` as a part of this call.
    #[inline]
    pub fn enter<R>(&mut self, work: impl FnOnce() -> R) -> R {
        if self.0.is_none() {
            return work();
        }
        self.swap();
        let _entered = CallGuard(self);
        work()
    }

    /// Polls `future` as a part of this call.
    pub fn scope<F: Future>(self, future: F) -> CurrentCallScope<F> {
        CurrentCallScope { call: self, future }
    }

    fn swap(&mut self) {
        CURRENT.with_borrow_mut(|current| {
            std::mem::swap(current, &mut self.0);
            NOTES.with(|notes| notes.has_call.set(current.is_some()));
        });
    }
}

/// Restores the outer call, also after a panic.
struct CallGuard<'a>(&'a mut CurrentCall);

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.0.swap();
    }
}

pin_project_lite::pin_project! {
    /// The future of [`CurrentCall::scope`].
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct CurrentCallScope<F> {
        call: CurrentCall,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for CurrentCallScope<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.call.enter(|| this.future.poll(cx))
    }
}

/// The parts of `context` that are valid for another message.
fn inheritable(context: &Context) -> Context {
    Context {
        principal: context.principal.clone(),
        tenant: context.tenant.clone(),
        grants: context.grants.clone(),
        // A key that a handler sets is shared by all callers of a tenant: it must identify the same command for each.
        key_owner: context.principal.as_ref().map(|_| Arc::default()),
        correlation: context.correlation.clone(),
        trace: context.trace,
        trace_state: context.trace_state.clone(),
        job: context.job.clone(),
        failed_attempts: context.failed_attempts,
        occurrence_ms: context.occurrence_ms,
        ..Context::default()
    }
}

impl Context {
    /// The context of the call whose handler, layer, subscriber or saga is running: the caller with its tenant and
    /// grants, the correlation id, the trace, and what is left of a deadline that the caller has set. It is empty
    /// outside of a call. In a subscriber, a job or a step, it also has the cause from which sagas count events.
    ///
    /// A message that the handler sends inherits these. A task that it spawns does not, so pass the context on:
    ///
    /// ```
    /// # use catga::{Context, prelude::*};
    /// # fn example<Reindex: Command>(node: Node, command: Reindex) {
    /// let context = Context::current();
    /// if context.grants.contains("catalogue:write") {
    ///     tokio::spawn(async move { node.send(command).context(context).await.is_ok() });
    /// }
    /// # }
    /// ```
    pub fn current() -> Self {
        let current = Self::inherited();
        Self { job: JobHandle::running().or(&current.job), ..current }
    }

    /// This context without the key that it had as the [current](Self::current) one, for another call. Two equal
    /// commands of one handler would otherwise count as one.
    #[doc(hidden)]
    #[must_use]
    pub fn without_key_of_handler(mut self) -> Self {
        if self.key_of_handler.take() == self.key {
            self.key = None;
        }
        // A context that a handler passes on may have the request that has led to the handler.
        self.request = super::RouteRequest::NONE;
        self
    }

    fn inherited() -> Self {
        if !CurrentCall::is_set() {
            return Self::default();
        }
        let current = CURRENT.with_borrow(Clone::clone);
        current.map_or_else(Self::default, |current| Self {
            deadline: current.remaining.as_ref().map(|remaining| remaining()),
            ..current.context.clone()
        })
    }

    /// Fills the unset fields from the [current](Self::current) context. A context with its own principal inherits
    /// neither the tenant nor the grants.
    pub fn inherit(&mut self) {
        if !CurrentCall::is_set() {
            return;
        }
        let current = Self::inherited();
        if self.principal.is_none() {
            self.principal = current.principal;
            self.key_owner = self.key_owner.take().or(current.key_owner);
            self.tenant = self.tenant.take().or(current.tenant);
            if self.grants.is_empty() {
                self.grants = current.grants;
            }
        }
        self.correlation = self.correlation.take().or(current.correlation);
        self.trace = self.trace.or(current.trace);
        if self.trace.map(|own| own.trace_id) == current.trace.map(|outer| outer.trace_id) {
            self.trace_state = self.trace_state.take().or(current.trace_state);
        }
        self.deadline = self.deadline.or(current.deadline);
        if self.job.is_none() {
            self.job = current.job;
        }
    }
}

impl fmt::Debug for CurrentCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CurrentCall").field(&self.0.as_ref().map(|call| &call.context)).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    fn call_of(principal: &str) -> CurrentCall {
        CurrentCall::of(&Context { principal: Some(principal.into()), ..Context::default() })
    }

    #[test]
    fn the_outer_call_is_current_again_after_an_inner_one_has_panicked() {
        call_of("ann").enter(|| {
            let inner = AssertUnwindSafe(|| call_of("bob").enter(|| panic!("the handler fails")));
            assert!(catch_unwind(inner).is_err());
            assert_eq!(Context::current().principal.as_deref(), Some("ann"));
        });
        assert_eq!(Context::current(), Context::default());
    }

    #[test]
    fn the_state_of_a_trace_is_inherited_only_within_that_trace() {
        let trace = |trace_id| Some(crate::TraceContext { trace_id, span_id: 1, flags: 1 });
        let outer =
            Context { trace: trace(1), trace_state: Some("a=1".into()), ..Context::default() };
        let inherits = |trace| {
            let mut inner = Context { trace, ..Context::default() };
            CurrentCall::of(&outer).enter(|| inner.inherit());
            inner.trace_state.is_some()
        };
        assert_eq!([None, trace(1), trace(2)].map(inherits), [true, true, false]);
    }

    #[test]
    fn an_empty_context_hides_the_outer_call() {
        let inner = || CurrentCall::of(&Context::default()).enter(Context::current);
        assert_eq!(call_of("ann").enter(inner), Context::default());
    }
}
