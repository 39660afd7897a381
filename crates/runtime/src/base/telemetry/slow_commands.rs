//! Keeps two lists for operators: the last slow commands and the last failed commands that were sent on this node.
//!
//! The lists are in memory and contain no payloads. Both their length and the rate of new entries are limited.

use std::collections::VecDeque;
use std::time::Duration;

use catga_telemetry::{NodeTracer, SLOW_THRESHOLD};
use catga_vocabulary::{Context, FaultCode, MessageId, NodeName, Position};
use parking_lot::Mutex;

use super::{CommandResult, Stopwatch};
use crate::base::context::NodeContext;
use crate::base::error_texts::{ErrorWatch, shortened};

/// Each list keeps at most this many commands.
const KEPT_MAX: usize = 256;

/// At most this many commands are added to each list per second. An overloaded node fails many commands, and listing
/// all of them would add to its load.
const PER_SECOND_MAX: u32 = 100;

/// A command that was slow or has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotedCommand {
    /// The name of the command.
    pub message: &'static str,
    /// The id of the command; `None` if the node did not admit it.
    pub id: Option<MessageId>,
    /// Where the journal has recorded the command; `None` if it is not recorded.
    pub position: Option<Position>,
    /// The id of the command's trace.
    pub trace: Option<u128>,
    /// The wall time of the answer, in milliseconds.
    pub at_ms: u64,
    /// The time from the call to the answer.
    pub took: Duration,
    /// The code of the rejection, if the command was rejected.
    pub rejection: Option<String>,
    /// The code and the text of the fault, if the command has failed.
    pub fault: Option<(FaultCode, String)>,
    /// The name and the duration of each stage that took any time, including the stages on the node `forwarded_to`.
    /// Empty without telemetry.
    pub stages: Vec<(&'static str, Duration)>,
    /// The node that ran the command. `None` if this node ran it, or if the other node has not reported its stages.
    pub forwarded_to: Option<NodeName>,
}

/// A list of slow commands, or of failed commands.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NotedCommands {
    /// The commands, newest first.
    pub commands: VecDeque<NotedCommand>,
    /// The total number of commands that were left out of the list because too many arrived within one second.
    pub skipped: u64,
    /// The second that `added_in_second` refers to, on the clock of the host.
    second: u64,
    added_in_second: u32,
}

/// A command that has just been answered, as it is passed to [`SlowCommands::note`].
#[derive(Clone, Copy)]
pub(crate) struct AnsweredCommand<'a> {
    pub(crate) message: &'static str,
    pub(crate) result: CommandResult<'a>,
    pub(crate) took: Duration,
    pub(crate) is_slow: bool,
    pub(crate) id: Option<MessageId>,
    pub(crate) position: Option<Position>,
    pub(crate) context: &'a Context,
    /// The journal offset at which the call began. If a person was erased since then, the text of a fault may quote
    /// their data.
    pub(crate) watch: ErrorWatch,
    /// The stopwatch of the command, which must not be finished yet. `None` without telemetry.
    pub(crate) stopwatch: Option<&'a Stopwatch>,
}

/// The two lists of one node. A command that is slow and fails is in both.
#[derive(Debug, Default)]
pub(crate) struct SlowCommands {
    slow: Mutex<NotedCommands>,
    failed: Mutex<NotedCommands>,
}

impl SlowCommands {
    /// A command that takes at least this long counts as slow.
    pub(crate) fn threshold(tracer: Option<&NodeTracer>) -> Duration {
        tracer.map_or(SLOW_THRESHOLD, NodeTracer::slow_threshold)
    }

    /// Adds `command` to the list of slow commands, to the list of failed commands, or to both.
    #[cold]
    pub(crate) fn note(node: &NodeContext, command: &AnsweredCommand<'_>) {
        if !node.recorder.is_on() {
            return;
        }
        let lists = &node.recorder.slow_commands;
        let now = node.host.now();
        let has_failed = matches!(command.result, CommandResult::Failed(_));

        // The entry is costly to build. So it is built only if a list admits it, at most once, and outside the lock.
        let mut noted = None;
        for (list, belongs) in [(&lists.slow, command.is_slow), (&lists.failed, has_failed)] {
            if belongs && list.lock().admit(now) {
                let noted = noted.get_or_insert_with(|| NotedCommand::of(node, command)).clone();
                let commands = &mut list.lock().commands;
                commands.truncate(KEPT_MAX - 1);
                commands.push_front(noted);
            }
        }
    }

    /// Returns the list of slow commands and the list of failed commands, each with at most `most` entries. If
    /// `message` is given, they contain only the commands with that name.
    ///
    /// The texts of faults are decrypted for an operator, so the result must not be stored or logged.
    pub(crate) fn read(
        node: &NodeContext,
        message: Option<&str>,
        most: usize,
    ) -> [NotedCommands; 2] {
        let lists = &node.recorder.slow_commands;
        [&lists.slow, &lists.failed].map(|list| {
            let mut list = list.lock().last(message, most);
            for (_, text) in list.commands.iter_mut().filter_map(|command| command.fault.as_mut()) {
                node.error_texts.show(text);
            }
            list
        })
    }
}

impl NotedCommands {
    /// Copies the newest `most` commands. If `message` is given, only the commands with that name count.
    fn last(&self, message: Option<&str>, most: usize) -> Self {
        let chosen = self
            .commands
            .iter()
            .filter(|command| message.is_none_or(|name| command.message == name));
        Self { commands: chosen.take(most).cloned().collect(), ..*self }
    }

    /// Counts one command against the limit of the current second. Returns true if the command may be added.
    fn admit(&mut self, now: Duration) -> bool {
        if self.second < now.as_secs() {
            self.second = now.as_secs();
            self.added_in_second = 0;
        }

        let is_admitted = self.added_in_second < PER_SECOND_MAX;
        if is_admitted {
            self.added_in_second += 1;
        } else {
            self.skipped += 1;
        }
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
