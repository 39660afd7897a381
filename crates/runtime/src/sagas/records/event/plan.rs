//! The plan of a saga's step: the stored description of what the step does.
//!
//! A plan is committed before its step begins. A later replay uses the plan to recognize the step when the function
//! asks for it again. The plan also holds the step's compensation, so that a node can run it without the function.

use bytes::Bytes;
use catga_vocabulary::payload_hash;
use catga_vocabulary::saga::StepRequest;
use prost::{Enumeration, Message};

use crate::command::payload_order::PayloadOrder;
use crate::command::stored::StoredCommand;
use crate::scheduler::time::Time;

/// The description of a step, recorded before the step begins.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Plan {
    #[prost(enumeration = "StepKind", tag = "1")]
    pub(crate) kind: i32,
    /// The name of the command, of the awaited event, or of the method of `Saga` that made the step.
    #[prost(string, tag = "2")]
    pub(crate) operation: String,
    /// The digest of the input. A timer or a deadline stores its time in milliseconds here. A wait for an event stores
    /// the hash of the stream's name.
    #[prost(fixed64, tag = "3")]
    pub(crate) digest: u64,
    /// The name that the program has given the step, if any.
    #[prost(string, optional, tag = "4")]
    pub(crate) name: Option<String>,
    /// The payload of the command if it is small, to show it to operators and to upcast it. Otherwise empty.
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) input: Bytes,
    /// The command that compensates the step.
    #[prost(message, optional, tag = "6")]
    pub(crate) compensation: Option<StoredCommand>,
    /// When a timer or a deadline fires, or when a step of another kind times out.
    #[prost(message, optional, tag = "7")]
    pub(crate) due: Option<Time>,
    /// The stream of the awaited event, or the name of the child saga (`COMMAND/KEY[/PRINCIPAL]`). Empty for other
    /// steps.
    #[prost(string, tag = "8")]
    pub(crate) target: String,
    /// For a `saga.keep()`, the steps whose compensations it removes.
    #[prost(uint32, repeated, tag = "9")]
    pub(crate) kept: Vec<u32>,
    /// The version of the command; zero if the plan was stored without one.
    #[prost(uint32, tag = "10")]
    pub(crate) schema: u32,
    /// Hashes of the [names](crate::sagas::replay::id_names) that the function has passed to `saga.id`. Only the names
    /// that are new since the previous plan are included.
    #[prost(fixed32, repeated, tag = "11")]
    pub(crate) ids: Vec<u32>,
    /// For a command that is too large for `input`, hashes of its element order. They tell `(1, 2)` from `(2, 1)`,
    /// which have the same `digest`.
    #[prost(message, optional, tag = "12")]
    pub(crate) order: Option<PayloadOrder>,
    /// For a timer, a deadline or a compensation, the id of the build that planned it; zero if that build has no id.
    /// `None` for other steps, and in plans that were stored without it.
    #[prost(fixed64, optional, tag = "13")]
    pub(crate) build: Option<u64>,
    /// True if the step may have to wait for its first attempt, for example behind other steps. The timeout in `due`
    /// does not apply until the step is planned again without this flag.
    #[prost(bool, tag = "14")]
    pub(crate) is_queued: bool,
    /// For a command that is too large for `input`, the shape of its type as JSON. It shows a field that a replay lacks.
    #[prost(bytes = "bytes", tag = "15")]
    pub(crate) shape: Bytes,
}

/// What a step does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub(crate) enum StepKind {
    /// Calls a closure, as in `saga.run`.
    Call = 0,
    /// Runs a command whose handler takes a `Tx`, or that another application handles.
    Command = 1,
    /// Runs a command whose handler takes no `Tx`.
    PlainCommand = 2,
    /// Begins another saga, and waits for its answer.
    Child = 3,
    /// Waits for a time.
    Timer = 4,
    /// Waits for an event.
    Event = 5,
    /// Only records a compensation, as in `saga.compensate`.
    Compensation = 6,
    /// Removes the compensations of earlier steps, as in `saga.keep`.
    Keep = 7,
    /// Cancels the saga at a time, as in `saga.deadline`.
    Deadline = 8,
}

impl Plan {
    /// What errors and logs call the step: its name, or else its operation.
    pub(crate) fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.operation)
    }

    /// The name of the step's command, which for a child step is the child saga's command. `None` for other steps.
    pub(crate) fn command(&self) -> Option<&str> {
        matches!(self.kind(), StepKind::Command | StepKind::PlainCommand | StepKind::Child)
            .then_some(&self.operation)
    }

    /// True for a call, a command or a child: the steps that change something outside of the saga.
    pub(crate) fn has_effect(&self) -> bool {
        self.kind() == StepKind::Call || self.command().is_some()
    }

    /// The version and the payload of the step's command. A replay recognizes the step by them. For a
    /// `saga.compensate`, the command is the compensation. `None` if the step has no such command, or if the payload
    /// was too large to keep.
    pub(crate) fn stored_input(&self) -> Option<(u32, &Bytes)> {
        match &self.compensation {
            Some(command) if self.kind() == StepKind::Compensation => {
                Some((command.schema, &command.payload))
            }
            _ => (!self.input.is_empty()).then_some((self.schema, &self.input)),
        }
    }

    /// The [`stored_input`](Self::stored_input) as a whole command.
    pub(crate) fn kept_command(&self) -> Option<StoredCommand> {
        let (schema, payload) = self.stored_input()?;
        Some(StoredCommand { name: self.operation.clone(), schema, payload: payload.clone() })
    }

    /// A hash that is equal for steps with the same label and the same input.
    pub(crate) fn identity(&self) -> u64 {
        payload_hash(self.label().as_bytes()) ^ self.digest
    }

    /// The [`identity`](Self::identity) that the plan of `request` has.
    pub(crate) fn identity_of(request: &StepRequest) -> u64 {
        payload_hash(request.label().as_bytes()) ^ request.digest
    }

    /// The key of the cursor for events named `event` in the awaited stream, such as `paid order/1`. A cursor is the
    /// position of the last such event that the saga has received.
    pub(crate) fn cursor_name(&self, event: &str) -> String {
        format!("{event} {}", self.target)
    }
}

impl StepKind {
    /// The kind as operators see it.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Call => "call",
            Self::Command | Self::PlainCommand => "command",
            Self::Child => "child",
            Self::Timer => "timer",
            Self::Event => "event",
            Self::Compensation => "compensation",
            Self::Keep => "keep",
            Self::Deadline => "deadline",
        }
    }

    /// True if the step acts outside of the journal, so that it may have had an effect although no success is recorded.
    pub(crate) fn is_external(self) -> bool {
        matches!(self, Self::Call | Self::PlainCommand)
    }

    /// True if the result is read from the journal: it is an event, or the answer of a child.
    pub(crate) fn is_wait(self) -> bool {
        matches!(self, Self::Event | Self::Child)
    }

    /// False for the steps that are done as soon as they are planned.
    pub(crate) fn has_result(self) -> bool {
        !matches!(self, Self::Compensation | Self::Keep | Self::Deadline)
    }
}
