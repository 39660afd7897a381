//! Lets the hook of a test replace attempts.

use std::future::poll_fn;
use std::task::Poll;

use catga_host::BoxFuture;
use futures_util::TryFutureExt;

use crate::command::catalog::{AttemptResult, Handler};
use crate::command::sends::CurrentJob;
use crate::command::stored::StoredCommand;
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::function::Function;
use crate::scheduler::Scheduler;
use crate::{AttemptFuture, DueAttempt, SagaHook};

/// What `hook` runs in place of the attempt at `step`. `command` is none for a call.
#[cold]
pub(super) fn injected(
    (scheduler, hook): (&Scheduler, &dyn SagaHook),
    (saga, step): (&Instance, u32),
    command: Option<&StoredCommand>,
) -> Option<BoxFuture<'static, AttemptResult>> {
    let history = &saga.history;
    let plan = &saga.history.step(step).plan;
    let handler = command.and_then(|it| scheduler.catalog.handler(&it.name));
    let attempt = DueAttempt {
        saga: saga.id.job(),
        run: history.began.run,
        step,
        label: plan.label(),
        is_compensation: history.outcome.is_some(),
        is_external: !matches!(handler, Some(Handler::Durable)),
        has_compensation: plan.compensation.is_some(),
        has_time_limit: plan.due.is_some(),
    };
    let injected = hook.attempt(&attempt, &|| match (command, handler) {
        (None, _) => detached_call(scheduler, saga, step),
        (Some(command), Some(Handler::Plain(run))) => {
            let journal = scheduler.journal();
            let job = CurrentJob::of_handler(journal, saga.cause_of_step(step));
            let context = history.began.context.to_context();
            let attempt = run(command.payload.clone(), context, journal.applied().get(), job);
            Some(Box::pin(attempt.err_into()))
        }
        _ => None,
    })?;
    Some(Box::pin(injected.err_into()))
}

/// Runs a call in another replay of the function, as a deposed leader does.
fn detached_call(scheduler: &Scheduler, saga: &Instance, step: u32) -> Option<AttemptFuture> {
    let build = scheduler.node.host.build_id();
    let mut function = Function::start(&scheduler.catalog, saga, build).ok()?;
    function.replay(&saga.history).ok()?;
    saga.pass_cause(scheduler.journal(), &mut function);
    let mut driver = function.driver;
    driver.start_call(function.open.get(&step)?.0);
    Some(Box::pin(poll_fn(move |cx| {
        if driver.poll_woken(cx).is_ready() {
            driver.poll();
            cx.waker().wake_by_ref();
        }
        driver.take_ended_call().map_or(Poll::Pending, |(_, attempted)| Poll::Ready(attempted))
    })))
}
