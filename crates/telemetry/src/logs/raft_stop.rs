//! Filters out the errors that an orderly Raft shutdown causes.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Fragments of errors that say only that the Raft task has ended. If it failed, `RaftCore::main error` logs the
/// reason.
const WITHOUT_REASON: [&str; 3] =
    ["failed to receive from RaftCore", "with_raft_state: rx recv error", " to RaftCore; when:"];

/// Drops the errors that `openraft` logs for requests that arrive during shutdown, such as a heartbeat of the leader.
/// If Raft has failed, such an error ends with the reason instead of "raft stopped", and is kept.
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
