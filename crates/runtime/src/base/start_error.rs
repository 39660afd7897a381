use std::fmt;

use catga_core::Fault;

/// Why a node could not start: all errors, not only the first one.
#[derive(Clone)]
pub struct StartError {
    faults: Vec<StartFault>,
}

/// One reason why a node could not start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartFault {
    /// A message of a required contract has no handler.
    NoHandler {
        /// The message's name.
        message: &'static str,
        /// The contract that refers to it.
        referred_by: &'static str,
    },
    /// Two services handle one message.
    TwoHandlers {
        /// The message's name.
        message: &'static str,
        /// Both services.
        services: [&'static str; 2],
    },
    /// Two message types have the same name.
    SharedName {
        /// The name.
        name: &'static str,
        /// Both Rust types.
        types: [&'static str; 2],
    },
    /// Two subscribers have the same name.
    TwoSubscribers {
        /// The name.
        name: &'static str,
    },
    /// A subscriber with `each = "cluster"` subscribes to an ephemeral event.
    EphemeralInCluster {
        /// The subscriber's name.
        name: &'static str,
        /// The event's name.
        event: &'static str,
    },
    /// Two projections have the same name.
    TwoProjections {
        /// The name.
        name: &'static str,
    },
    /// A table could not be opened.
    Table {
        /// The name of the table.
        name: &'static str,
        /// Why.
        reason: String,
    },
    /// An outbox or an inbox is configured wrongly.
    Bridge {
        /// Its name.
        name: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// A service could not be built.
    ServiceFailed {
        /// The Rust type of the service.
        service: &'static str,
        /// The error of its constructor.
        reason: String,
    },
    /// An option has an invalid value.
    BadOption {
        /// The option.
        option: &'static str,
        /// Its value.
        value: String,
        /// Why it is invalid.
        why: String,
    },
    /// A required option is not set.
    Missing {
        /// The option.
        option: &'static str,
        /// Why it is required.
        why: String,
    },
    /// The journal could not be opened.
    Journal(Fault),
    /// The process got a signal to stop.
    Stopped,
    /// The process has the argument `--help` before any `--`, or `-h` as its only argument. Nothing was opened.
    Help {
        /// What to show the user.
        text: String,
    },
}

impl StartError {
    pub(crate) fn new(faults: Vec<StartFault>) -> Self {
        Self { faults }
    }

    /// All errors.
    pub fn faults(&self) -> &[StartFault] {
        &self.faults
    }

    /// True if the start was aborted by a signal and there was no error.
    pub fn is_stopped(&self) -> bool {
        self.faults == [StartFault::Stopped]
    }
}

impl fmt::Display for StartFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHandler { message, referred_by } => write!(
                f,
                "`{message}` has no handler, but `{referred_by}` refers to it; add a service that \
                 handles it to the builder"
            ),
            Self::TwoHandlers { message, services: [one, other] } => write!(
                f,
                "`{message}` has two handlers, in `{one}` and in `{other}`; keep one of them"
            ),
            Self::SharedName { name, types: [one, other] } => write!(
                f,
                "two messages are called `{name}`: `{one}` and `{other}`; names are stored, so \
                 each needs its own"
            ),
            Self::TwoSubscribers { name } => write!(
                f,
                "two subscribers are called `{name}`; names are stored, so each needs its own"
            ),
            Self::EphemeralInCluster { name, event } => write!(
                f,
                "the subscriber `{name}` has `each = \"cluster\"`, but its event `{event}` is \
                 ephemeral and stays on one node; use `each = \"node\"`"
            ),
            Self::TwoProjections { name } => write!(
                f,
                "two projections are called `{name}`; names are stored, so each needs its own"
            ),
            Self::Table { name, reason } => {
                write!(f, "the table `{name}` cannot be opened: {reason}")
            }
            Self::Bridge { name, reason } => write!(f, "the bridge `{name}` is invalid: {reason}"),
            Self::ServiceFailed { service, reason } => {
                write!(f, "the service `{service}` could not be built: {reason}")
            }
            Self::BadOption { option, value, why } => {
                write!(f, "option `{option}` cannot be {value}: {why}")
            }
            Self::Missing { option, why } => write!(f, "`{option}` is not set: {why}"),
            Self::Journal(fault) => write!(f, "the journal could not be opened: {fault}"),
            Self::Stopped => f.write_str("the process got a signal to stop"),
            Self::Help { text } => f.write_str(text),
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.faults {
            [StartFault::Help { text }] => f.write_str(text),
            [one] => write!(f, "the node cannot start: {one}"),
            many => {
                write!(f, "the node cannot start, for {} reasons:", many.len())?;
                many.iter().try_for_each(|fault| write!(f, "\n  - {fault}"))
            }
        }
    }
}

/// Like `Display`, since a `main` that returns the error prints this.
impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for StartError {}

impl From<catga_host::VariableError> for StartFault {
    fn from(error: catga_host::VariableError) -> Self {
        Self::BadOption { option: error.name, value: error.value, why: error.expected.to_owned() }
    }
}
