//! Keeps the last slow and the last failed commands that were sent on this node, without their payloads.

use std::collections::VecDeque;
use std::time::Duration;

use catga_core::{Context, FaultCode, MessageId, NodeName, Position};
use catga_telemetry::{NodeTracer, SLOW_THRESHOLD};
use parking_lot::Mutex;

use super::{CommandResult, Stopwatch};
use crate::base::context::NodeContext;
use crate::base::error_texts::{ErrorWatch, shortened};

/// The length of each list.
const KEPT_MAX: usize = 256;

/// How many commands each list takes in a second. A flood of faults must not add to an overload.
const PER_SECOND_MAX: u32 = 100;

/// A command that was slow or has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotedCommand {
    /// Its name.
    pub message: &'static str,
    /// None if it was not admitted.
    pub id: Option<MessageId>,
    /// None if it is not recorded.
    pub position: Option<Position>,
    /// The id of its trace.
    pub trace: Option<u128>,
    /// The wall time of its answer, in milliseconds.
    pub at_ms: u64,
    /// The time from its call to its answer.
    pub took: Duration,
    /// The code of its rejection.
    pub rejection: Option<String>,
    /// The code and the text of its fault.
    pub fault: Option<(FaultCode, String)>,
    /// The stages that took any time; empty without telemetry. Those of `forwarded_to` are included.
    pub stages: Vec<(&'static str, Duration)>,
    /// The node that ran it, if that is another one and has reported its stages.
    pub forwarded_to: Option<NodeName>,
}

/// One list of commands.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NotedCommands {
    /// Newest first.
    pub commands: VecDeque<NotedCommand>,
    /// The commands that came too fast to be listed, since the start.
    pub skipped: u64,
    /// The current second, and the commands in it.
    second: (u64, u32),
}

/// A command that has its answer.
#[derive(Clone, Copy)]
pub(crate) struct AnsweredCommand<'a> {
    pub(crate) message: &'static str,
    pub(crate) result: CommandResult<'a>,
    pub(crate) took: Duration,
    pub(crate) is_slow: bool,
    pub(crate) id: Option<MessageId>,
    pub(crate) position: Option<Position>,
    pub(crate) context: &'a Context,
    /// From the beginning of the call.
    pub(crate) watch: ErrorWatch,
    /// It has not been finished yet.
    pub(crate) stopwatch: Option<&'a Stopwatch>,
}

#[derive(Debug, Default)]
pub(crate) struct SlowCommands {
    slow: Mutex<NotedCommands>,
    failed: Mutex<NotedCommands>,
}

impl SlowCommands {
    /// The time from which a command is slow.
    pub(crate) fn threshold(tracer: Option<&NodeTracer>) -> Duration {
        tracer.map_or(SLOW_THRESHOLD, NodeTracer::slow_threshold)
    }

    #[cold]
    pub(crate) fn note(node: &NodeContext, command: &AnsweredCommand<'_>) {
        if !node.recorder.is_on() {
            return;
        }
        let this = &node.recorder.slow_commands;
        let now = node.host.now();
        let has_failed = matches!(command.result, CommandResult::Failed(_));
        let mut noted = None;
        for (list, belongs) in [(&this.slow, command.is_slow), (&this.failed, has_failed)] {
            if belongs && list.lock().admit(now) {
                let noted = noted.get_or_insert_with(|| NotedCommand::of(node, command)).clone();
                let commands = &mut list.lock().commands;
                commands.truncate(KEPT_MAX - 1);
                commands.push_front(noted);
            }
        }
    }

    /// The last `most` slow and failed commands, with the texts that an operator may see.
    pub(crate) fn read(
        node: &NodeContext,
        message: Option<&str>,
        most: usize,
    ) -> [NotedCommands; 2] {
        let this = &node.recorder.slow_commands;
        [&this.slow, &this.failed].map(|list| {
            let mut list = list.lock().last(message, most);
            for (_, text) in list.commands.iter_mut().filter_map(|it| it.fault.as_mut()) {
                node.error_texts.show(text);
            }
            list
        })
    }
}

impl NotedCommands {
    fn last(&self, message: Option<&str>, most: usize) -> Self {
        let chosen =
            self.commands.iter().filter(|it| message.is_none_or(|name| it.message == name));
        Self { commands: chosen.take(most).cloned().collect(), ..*self }
    }

    fn admit(&mut self, now: Duration) -> bool {
        if self.second.0 < now.as_secs() {
            self.second = (now.as_secs(), 0);
        }
        let is_admitted = self.second.1 < PER_SECOND_MAX;
        self.second.1 += u32::from(is_admitted);
        self.skipped += u64::from(!is_admitted);
        is_admitted
    }
}

impl NotedCommand {
    fn of(node: &NodeContext, command: &AnsweredCommand<'_>) -> Self {
        let &AnsweredCommand { message, result, took, id, position, context, .. } = command;
        let (stages, forwarded_to) = command.stopwatch.map(Stopwatch::so_far).unwrap_or_default();
        let mut rejection = None;
        let mut fault = None;
        match result {
            CommandResult::Rejected(code) => rejection = code.map(ToOwned::to_owned),
            CommandResult::Failed(failed) => {
                let text = node.error_texts.clean(command.watch, failed.message());
                fault = Some((failed.code(), shortened(&text)));
            }
            CommandResult::Done | CommandResult::Dropped => {}
        }
        let trace = context.trace.map(|trace| trace.trace_id);
        let at_ms = node.host.wall_ms();
        Self { message, id, position, trace, at_ms, took, rejection, fault, stages, forwarded_to }
    }
}
