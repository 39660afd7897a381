//! The error that a node returns when it cannot start.
//!
//! A [`StartError`] lists every [`StartFault`] that was found, such as a message without a handler and an invalid
//! option, so that the programmer can correct all of them at once.

use std::fmt;

use catga_journal::Survives;
use catga_vocabulary::{AlikeVariants, Fault};

/// Why a node could not start: all errors, not only the first one.
#[derive(Clone)]
pub struct StartError {
    faults: Vec<StartFault>,
}

/// One reason why a node could not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartFault {
    /// The program requires a contract (a declared set of messages), but one of its messages has no handler.
    #[error(
        "`{message}` has no handler, but `{referred_by}` refers to it; add a service that handles it to the builder"
    )]
    NoHandler {
        /// The message's name.
        message: &'static str,
        /// The contract that refers to it.
        referred_by: &'static str,
    },
    /// Two services handle one message.
    #[error("`{message}` has two handlers, in `{}` and in `{}`; keep one of them", .services[0], .services[1])]
    TwoHandlers {
        /// The message's name.
        message: &'static str,
        /// Both services.
        services: [&'static str; 2],
    },
    /// Two message types have the same name.
    #[error("two messages are called `{name}`: `{}` and `{}`; names are stored, so each needs its own", .types[0], .types[1])]
    SharedName {
        /// The name.
        name: &'static str,
        /// Both Rust types.
        types: [&'static str; 2],
    },
    /// A recorded type would be read back as another value.
    #[error("the {part} of `{message}` {reason}")]
    Unreadable {
        /// The name of the command or the event.
        message: &'static str,
        /// `command`, `reply`, `rejection` or `event`.
        part: &'static str,
        /// What is wrong with the type.
        reason: String,
    },
    /// This release would misread or lose stored data, or mix the data of two of its types.
    #[error("{problem}; {remedy}")]
    Release {
        /// What would happen.
        problem: String,
        /// What to write in the program.
        remedy: String,
    },
    /// Two subscribers have the same name.
    #[error(
        "two subscribers are called `{name}`; names are stored, so each needs its own. Only methods of \
         one service for recorded events can share a `name` or a `past_name`"
    )]
    TwoSubscribers {
        /// The name.
        name: &'static str,
    },
    /// Several methods have the same subscriber name, but cannot be combined into one subscriber.
    #[error("the methods of the subscriber `{name}` do not fit together: {reason}")]
    SubscriberMethods {
        /// The name.
        name: &'static str,
        /// The option that differs, or the event that has two methods.
        reason: String,
    },
    /// A subscriber, an outbox or an inbox differs from the recorded ones, and could repeat or miss events.
    #[error("the subscriber `{name}` {reason}")]
    ChangedSubscriber {
        /// The name.
        name: &'static str,
        /// The difference, and the line that declares it.
        reason: String,
    },
    /// A subscriber with `each = "cluster"` subscribes to an ephemeral event.
    #[error(
        "the subscriber `{name}` has `each = \"cluster\"`, but its event `{event}` is \
         ephemeral and stays on one node; use `each = \"node\"`"
    )]
    EphemeralInCluster {
        /// The subscriber's name.
        name: &'static str,
        /// The event's name.
        event: &'static str,
    },
    /// Two projections have the same name.
    #[error("two projections are called `{name}`; names are stored, so each needs its own")]
    TwoProjections {
        /// The name.
        name: &'static str,
    },
    /// A table could not be opened.
    #[error("the table `{name}` cannot be opened: {reason}")]
    Table {
        /// The name of the table.
        name: &'static str,
        /// Why the table could not be opened.
        reason: String,
    },
    /// A projection or a table would be replaced by a less complete one, or would keep what other code has folded.
    #[error("the {kind} `{name}` {reason}")]
    ReadModel {
        /// `projection` or `table`.
        kind: &'static str,
        /// Its name.
        name: &'static str,
        /// What would be lost, and how to go on.
        reason: String,
    },
    /// An outbox or an inbox is configured wrongly.
    #[error("the bridge `{name}` is invalid: {reason}")]
    Bridge {
        /// The name of the outbox or inbox.
        name: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// A layer was added after something that it would not wrap, and so not guard.
    #[error(
        "the layer `{layer}` would not wrap `{missed}`, which is added before it; move its `.edge(…)` or `.layer(…)` \
         up, or put it into a `.module(…)` with the services that it is for"
    )]
    LateLayer {
        /// The Rust type of the layer.
        layer: &'static str,
        /// The first service, subscriber or import before it.
        missed: &'static str,
    },
    /// A service could not be built.
    #[error("the service `{service}` could not be built: {reason}")]
    ServiceFailed {
        /// The Rust type of the service.
        service: &'static str,
        /// The error of its constructor.
        reason: String,
    },
    /// An option has an invalid value.
    #[error("option `{option}` cannot be {value}: {why}")]
    BadOption {
        /// The option.
        option: &'static str,
        /// Its value.
        value: String,
        /// Why it is invalid.
        why: String,
    },
    /// A required option is not set.
    #[error("`{option}` is not set: {why}")]
    Missing {
        /// The option.
        option: &'static str,
        /// Why it is required.
        why: String,
    },
    /// The journal may lose acknowledged commands, and neither the program nor a setting accepts that.
    #[error(
        "the journal ({log}) may lose acknowledged commands: they survive `{survives}`, and `{required}` is required; \
         {remedy}, or accept such a loss with DURABILITY_MIN={survives}"
    )]
    Durability {
        /// The kind of the journal, such as `redis`.
        log: &'static str,
        /// What its commits survive.
        survives: Survives,
        /// What they must survive.
        required: Survives,
        /// What to change.
        remedy: &'static str,
    },
    /// The journal could not be opened.
    #[error("the journal could not be opened: {0}")]
    Journal(Fault),
    /// The process got a signal to stop.
    #[error("the process got a signal to stop")]
    Stopped,
    /// The user has asked for help, so the node has opened nothing. The process was given `--help` before any `--`, or
    /// `-h` as its only argument.
    #[error("{text}")]
    Help {
        /// What to show the user.
        text: String,
    },
}

impl StartFault {
    /// The fault for a `part` of `message`, if the search has `found` variants in it that are written alike.
    pub(crate) fn alike_variants(
        message: &'static str,
        part: &'static str,
        found: Option<AlikeVariants>,
    ) -> Option<Self> {
        found.map(|alike| Self::Unreadable { message, part, reason: alike.to_string() })
    }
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

/// Prints the same text as `Display`, because Rust uses `Debug` to print an error that `main` returns.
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
