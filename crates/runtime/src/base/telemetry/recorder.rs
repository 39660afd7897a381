use std::sync::OnceLock;
use std::time::Duration;

use super::{HotStreams, SlowCommands};

/// What a node remembers of its recent commands, for operators. It records nothing until it is started.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    since: OnceLock<Duration>,
    pub(super) slow_commands: SlowCommands,
    pub(super) hot_streams: HotStreams,
}

impl Recorder {
    pub(crate) fn start(&self, now: Duration) {
        self.since.get_or_init(|| now);
    }

    pub(super) fn is_on(&self) -> bool {
        self.since.get().is_some()
    }

    /// The time that the counts of the last minute cover.
    pub(crate) fn covered(&self, now: Duration) -> Duration {
        self.since.get().map_or(Duration::ZERO, |since| HotStreams::covered(*since, now))
    }
}
