//! Lets the hook of a test replace attempts.

use std::future::poll_fn;
use std::task::Poll;

use super::Machine;
use crate::command::catalog::Handler;
use crate::jobs::saga::function::Function;
use crate::{AttemptFuture, DueAttempt, SagaHook};

impl Machine<'_> {
    #[cold]
    pub(super) fn injected(&self, hook: &dyn SagaHook, step: u32) -> Option<AttemptFuture> {
        let (agenda, history, command) = (self.agenda, &self.saga.history, self.command_of(step));
        let entry = command.as_ref().and_then(|command| agenda.catalog.get(&command.name).ok());
        let (handler, plan) = (entry.map(|entry| &entry.handler), &history.step(step).plan);
        let attempt = DueAttempt {
            saga: self.saga.id.job(),
            run: history.began.run,
            step,
            label: plan.label(),
            is_compensation: history.outcome.is_some(),
            is_external: !matches!(handler, Some(Handler::Durable)),
            has_compensation: plan.compensation.is_some(),
            has_time_limit: plan.due.is_some(),
        };
        hook.attempt(&attempt, &|| match (&command, handler) {
            (None, _) => self.detached_call(step),
            (Some(command), Some(Handler::Plain(run))) => {
                let applied = agenda.committer.journal.applied().get();
                Some(run(command.payload.clone(), self.context.clone(), applied))
            }
            _ => None,
        })
    }

    /// Runs a call in another replay of the function, as a deposed leader does.
    fn detached_call(&self, step: u32) -> Option<AttemptFuture> {
        let build = self.agenda.committer.host.build_id();
        let mut function = Function::start(&self.agenda.catalog, &self.saga, build).ok()?;
        function.replay(&self.agenda.catalog, &self.saga.history).ok()?;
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
}
