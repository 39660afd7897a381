//! Measures a command without a `Tx`, for the lists of [slow and failed commands](super::slow_commands).

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{Context, Envelope, Fault, FaultCode, TraceContext};

use super::{AnsweredCommand, CommandResult, SlowCommands};
use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorWatch;

/// A running call of a command without a `Tx`.
pub(crate) struct PlainCall {
    node: Arc<NodeContext>,
    command: &'static str,
    trace: Option<TraceContext>,
    /// When the call began, on the host's clock.
    started: Duration,
    watch: ErrorWatch,
    is_answered: bool,
}

impl PlainCall {
    pub(crate) fn begin(
        node: Arc<NodeContext>,
        command: &'static str,
        envelope: Option<&Envelope>,
    ) -> Self {
        let trace = envelope.and_then(|envelope| envelope.context.trace);
        let started = node.host.now();
        let watch = node.error_texts.watch();
        Self { node, command, trace, started, watch, is_answered: false }
    }

    /// Lists the call if it was slow or has failed.
    pub(crate) fn finish(mut self, result: CommandResult<'_>) {
        self.is_answered = true;
        if self.is_slow() || matches!(result, CommandResult::Failed(_)) {
            self.note(result);
        }
    }

    fn took(&self) -> Duration {
        self.node.host.now().saturating_sub(self.started)
    }

    fn is_slow(&self) -> bool {
        self.took() >= SlowCommands::threshold(self.node.tracer.as_deref())
    }

    #[cold]
    fn note(&self, result: CommandResult<'_>) {
        let mut context = Context::default();
        context.trace = self.trace;
        let command = AnsweredCommand {
            message: self.command,
            result,
            took: self.took(),
            is_slow: self.is_slow(),
            id: None,
            position: None,
            context: &context,
            watch: self.watch,
            stopwatch: None,
        };
        SlowCommands::note(&self.node, &command);
    }
}

/// The slowest handlers never answer: a deadline or the timeout of an attempt drops them.
impl Drop for PlainCall {
    fn drop(&mut self) {
        if !self.is_answered && self.is_slow() {
            let fault = Fault::new(FaultCode::DeadlineInDoubt, "its caller has stopped waiting");
            self.note(CommandResult::Failed(&fault));
        }
    }
}
