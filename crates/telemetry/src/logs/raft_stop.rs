//! Keeps the consequences of an orderly stop of Raft out of the log.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Parts of the errors that say only that the task of Raft has ended. If it has failed, `RaftCore::main error` has the
/// reason.
const WITHOUT_REASON: [&str; 3] =
    ["failed to receive from RaftCore", "with_raft_state: rx recv error", " to RaftCore; when:"];

/// Drops the errors that `openraft` logs for a request that arrives while it shuts down, such as a heartbeat of the
/// leader. If Raft has failed, such an error ends with the reason in place of "raft stopped", and stays.
pub(super) struct WithoutRaftStop;

impl<S: Subscriber> Layer<S> for WithoutRaftStop {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() != Level::ERROR || !metadata.target().starts_with("openraft::") {
            return true;
        }
        let mut message = Message(String::new());
        event.record(&mut message);
        !message.0.ends_with(": raft stopped")
            && !WITHOUT_REASON.iter().any(|part| message.0.contains(part))
    }
}

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}
