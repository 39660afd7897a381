//! Lets the [`SagaHook`] of a test replace an attempt at a step or a compensation, for example by one that fails.
//!
//! The hook can also get the real attempt as a *detached* future, which may outlive the saga. With that, a test can let
//! a request arrive after its step was compensated.

use std::future::poll_fn;
use std::task::Poll;

use catga_host::BoxFuture;
use futures_util::TryFutureExt;

use crate::command::catalog::{AttemptResult, Handler};
use crate::command::jobs::CurrentWork;
use crate::command::stored::StoredCommand;
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::function::Function;
use crate::scheduler::Scheduler;
use crate::{AttemptFuture, DueAttempt, SagaHook};

/// The future that `hook` runs in place of the attempt at `step`. `None` if the real attempt is to run.
///
/// `command` is the command of the attempt, or `None` for a `saga.run` call.
#[cold]
pub(super) fn injected_attempt(
    scheduler: &Scheduler,
    hook: &dyn SagaHook,
    saga: &Instance,
    step: u32,
    command: Option<&StoredCommand>,
) -> Option<BoxFuture<'static, AttemptResult>> {
    let history = &saga.history;
    let plan = &history.step(step).plan;
    let handler = command.and_then(|command| scheduler.catalog.handler(&command.name));
    let due = DueAttempt {
        saga: saga.id.name(),
        run: history.began.run,
        step,
        label: plan.label(),
        is_compensation: history.outcome.is_some(),
        is_external: !matches!(handler, Some(Handler::Durable)),
        has_compensation: plan.compensation.is_some(),
        has_time_limit: plan.due.is_some(),
    };

    let detach = || -> Option<AttemptFuture> {
        match (command, handler) {
            (None, _) => detached_call(scheduler, saga, step),
            (Some(command), Some(Handler::Plain(handle))) => {
                let journal = scheduler.journal();
                let work = CurrentWork::of_handler(journal, saga.cause_of_step(step));
                let context = history.began.context.to_context();
                let attempt =
                    handle(command.payload.clone(), context, journal.applied().get(), work);
                Some(Box::pin(async move { attempt.await.for_step().map_err(Into::into) }))
            }
            // A command with a `Tx` commits together with its saga, so it cannot run on its own.
            _ => None,
        }
    };
    let injected = hook.attempt(&due, &detach)?;
    Some(Box::pin(injected.err_into()))
}

/// Runs the call of `step` in a second replay of the saga's function. This imitates a deposed leader that still runs
/// its own copy of the saga.
fn detached_call(scheduler: &Scheduler, saga: &Instance, step: u32) -> Option<AttemptFuture> {
    let build = scheduler.node.host.build_id();
    let mut function = Function::start(&scheduler.catalog, saga, build).ok()?;
    function.replay(&saga.history).ok()?;
    saga.set_cause_of_calls(scheduler.journal(), &mut function);

    let mut driver = function.driver;
    let request_id = &function.open.get(&step)?.id;
    driver.start_call(*request_id);

    Some(Box::pin(poll_fn(move |cx| {
        if driver.poll_woken(cx).is_ready() {
            driver.poll();
            // The next poll either finds the function woken again, or registers the waker.
            cx.waker().wake_by_ref();
        }
        driver.take_ended_call().map_or(Poll::Pending, |(_, result)| Poll::Ready(result))
    })))
}
