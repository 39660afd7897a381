use std::time::Duration;

use crate::fault::quote::quoting;
use crate::{
    Command, Due, EncodedCommand, Event, EventShape, Format, RecordedEvent, Retry, StreamName,
    Timestamp, payload_hash,
};

/// [`Shape::unread`](crate::Shape::unread) for one type.
type FindUnread = fn(&[u8]) -> Option<String>;

/// Identifies a request within one [`Driver`](super::Driver).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(super) usize);

/// A step that the function of a saga asks for.
#[derive(Clone, Debug)]
pub struct StepRequest {
    /// What to do.
    pub action: Action,
    /// The name of the command, of the event, or of the method of the saga.
    pub operation: &'static str,
    /// The digest of the input.
    pub digest: u64,
    /// The name that the program has chosen, if any.
    pub name: Option<String>,
    /// The command that compensates the step.
    pub compensation: Option<EncodedCommand>,
    /// The time after which the step ends with a fault.
    pub within: Option<Duration>,
    /// The retry policy, in place of that of the node.
    pub retry: Option<Retry>,
    /// True if the saga does not wait for the other application that runs the step.
    pub is_detached: bool,
    /// True if the program has declared that the step is no recorded step under another name.
    pub is_added: bool,
    /// True if the saga goes on although this wait or child may miss an event.
    pub may_miss_events: bool,
    /// Finds a value in the recorded reply of a call that the reply's type would drop.
    #[doc(hidden)]
    pub unread: Option<FindUnread>,
}

/// What a step does.
#[derive(Clone, Debug)]
pub enum Action {
    /// Calls a closure of the function.
    Call,
    /// Runs a command.
    Command(EncodedCommand),
    /// Waits for a time.
    Timer(Due),
    /// Waits for an event.
    Event(EventMatcher),
    /// Begins the next run with this input.
    Again(EncodedCommand),
    /// Adds a compensation. It has no result.
    Compensation(EncodedCommand),
    /// Removes the compensations of these requests. It has no result.
    Keep(Vec<RequestId>),
    /// Cancels the saga at a time. It has no result.
    Deadline(Due),
}

/// Selects the events that a step waits for.
#[derive(Clone, Debug)]
pub struct EventMatcher {
    /// Their stream.
    pub stream: StreamName,
    /// Their current and former names.
    pub names: &'static [&'static str],
    /// True for an event of the stream that has the awaited type.
    pub matches: fn(&RecordedEvent) -> bool,
    /// Equal for the waits of one [`next_all`](super::Saga::next_all), which get their events together.
    pub group: Option<RequestId>,
    /// The awaited type.
    #[doc(hidden)]
    pub shape: fn() -> EventShape,
}

impl StepRequest {
    pub(super) fn new(action: Action, operation: &'static str, digest: u64) -> Self {
        Self {
            action,
            operation,
            digest,
            name: None,
            compensation: None,
            within: None,
            retry: None,
            is_detached: false,
            is_added: false,
            may_miss_events: false,
            unread: None,
        }
    }

    pub(super) fn with_command<C: Command>(
        command: &C,
        action: fn(EncodedCommand) -> Action,
    ) -> Result<Self, String> {
        let command = EncodedCommand::of(command).map_err(|fault| fault.message().to_owned())?;
        let digest = C::Format::digest(&command.payload);
        Ok(Self::new(action(command), C::NAME, digest))
    }

    pub(super) fn timer(
        operation: &'static str,
        due: Due,
        now: Timestamp,
        action: fn(Due) -> Action,
    ) -> Result<Self, String> {
        let due =
            due.checked(now).map_err(|why| quoting(&format!("invalid `{operation}`"), &why))?;
        let digest = match due {
            Due::After(duration) => duration.as_millis() as u64,
            Due::At(time) => time.as_millis(),
        };
        Ok(Self::new(action(due), operation, digest))
    }

    pub(super) fn event<E: Event>(stream: StreamName) -> Self {
        let digest = payload_hash(stream.as_str().as_bytes());
        let matcher = EventMatcher {
            stream,
            names: E::NAMES,
            matches: |event| event.has_name_of::<E>() && !event.is_imported(),
            group: None,
            shape: EventShape::of::<E>,
        };
        Self::new(Action::Event(matcher), E::NAME, digest)
    }

    /// The name of the step in errors and logs.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(self.operation)
    }
}
